"""Doubles from text, as Redis reads them with C's strtod: the scores of sorted sets.

Python's `float` accepts more than strtod (`1_000`, blanks at the end), but no hexadecimal numbers.
No function here returns NaN.
"""

import math
from typing import Final, NamedTuple

_FINITE_DIGITS: Final = 300
"""An integer with fewer digits than this is certain to fit a double."""
_BLANKS: Final = b" \t\n\v\f\r"
_DECIMAL_CHARS: Final = b"0123456789+-.e"
_HEX_CHARS: Final = b"0123456789abcdef+-.xp"


class Double(NamedTuple):
    """The double that is nearest to a text."""

    value: float
    in_range: bool = True
    """False if a finite number has become infinite, or one that is not 0 has become 0."""


def parse(text: bytes) -> Double | None:
    """Read a text that is a number and nothing else; otherwise return None."""
    if text.isdigit() and len(text) < _FINITE_DIGITS:
        return Double(float(text))
    text = text.lower()
    unsigned = text[1:] if text[:1] in (b"+", b"-") else text
    if unsigned in (b"inf", b"infinity"):
        return Double(float(text))
    is_hex = unsigned.startswith(b"0x")
    if text.translate(None, _HEX_CHARS if is_hex else _DECIMAL_CHARS):
        return None
    try:
        value = float.fromhex(text.decode()) if is_hex else float(text)
    except ValueError:
        return None
    except OverflowError:
        value = -math.inf if text.startswith(b"-") else math.inf
    if value:
        return Double(value, math.isfinite(value))
    # The value is 0. That is an underflow unless all digits of the text are zeros.
    mantissa = unsigned.partition(b"p" if is_hex else b"e")[0]
    return Double(value, not mantissa.translate(None, b"0.x"))


def parse_loosely(text: bytes) -> Double | None:
    """Read a text as a C string: a NUL ends it, blanks may come first, and an empty one is 0."""
    text = text.partition(b"\0")[0]
    return parse(text.lstrip(_BLANKS)) if text else Double(0.0)
