"""The arithmetic of INCRBYFLOAT: x87 extended precision, as Redis has it on x86-64.

Redis adds with C's `long double` and prints 17 decimals. The result must be the same on every
replica, whatever the machine, and equal to that of Redis, so it is computed with integers. A number
is (mantissa, exponent): its value is mantissa * 2**exponent with |mantissa| <= 2**64. It is rounded
to nearest, ties to even (IEEE 754-2008, 4.3.1).
"""

from decimal import Context, Decimal, InvalidOperation
from functools import cache
from typing import Final, TypeAlias

from eraft.shardkv.errors import parse_digits

Number: TypeAlias = tuple[int, int]

TEXT_LIMIT: Final = 5 * 1024
"""A text of this length or more is not a number."""
_PRECISION_BITS = 64
_MIN_EXPONENT = -16445
"""The exponent of the smallest subnormal number."""
_TOP_EXPONENT = 16384
"""Every number is below 2 to this power; as an exponent it means infinity."""
_DECIMALS = 17
_SCALE = 10**_DECIMALS
_DECIMAL_CHARS = b"0123456789+-.eE"
_GREATEST_DIGITS = 5_004
"""A number whose first digit is further than this from the point is certainly out of range, so it
is refused before any arithmetic. Numbers reach from about 1e-4951 to 1e4932."""
_EXACT: Final = Context(prec=2 * TEXT_LIMIT)
"""A context so precise that the longest text times any needed power of two is not rounded."""
_POWER_STEP: Final = 256
"""Powers of two are cached only for multiples of this exponent, so that the cache stays small."""
_SPARE_BITS: Final = 10
"""`_nearest` only estimates the bits of a number, so it keeps this many beyond the precision."""
_HEX_EXPONENT_DIGITS: Final = 6
"""The maximum number of digits behind the `p` of a hexadecimal number, without leading zeros."""


def parse(text: bytes) -> Number | None:
    """Read a number as C's strtold does; None if the whole text is not one, or out of range."""
    if not text or len(text) >= TEXT_LIMIT:
        return None
    lower = text.lower()
    negative = lower[:1] == b"-"
    digits = lower[1:] if lower[:1] in (b"+", b"-") else lower
    if digits in (b"inf", b"infinity"):
        return (-1 if negative else 1, _TOP_EXPONENT)
    number = _parse_hex(digits[2:]) if digits[:2] == b"0x" else _parse_decimal(digits)
    if number is None:
        return None
    mantissa, exponent = number
    return (-mantissa, exponent) if negative else number


def digits(text: bytes, number: Number | None) -> int:
    """Return the approximate number of digits of a number, in its text or written out.

    It serves to estimate the CPU time of arithmetic. A decimal digit is about 3 bits.
    """
    return len(text) if number is None else len(text) + abs(number[1]) // 3


def add(a: Number, b: Number) -> Number | None:
    """Return a + b; None if the sum is not finite."""
    a_mantissa, a_exponent = a
    b_mantissa, b_exponent = b
    if a_exponent == _TOP_EXPONENT or b_exponent == _TOP_EXPONENT:
        return None
    exponent = min(a_exponent, b_exponent)
    total = (a_mantissa << (a_exponent - exponent)) + (b_mantissa << (b_exponent - exponent))
    rounded = _round(abs(total), exponent)
    if rounded is None:
        return None
    mantissa, exponent = rounded
    return (-mantissa, exponent) if total < 0 else rounded


def to_text(number: Number) -> bytes:
    """Return the number with up to 17 decimals and without trailing zeros."""
    signed_mantissa, exponent = number
    mantissa = abs(signed_mantissa)
    if exponent >= 0:
        # Use Decimal: str(int) is far slower for large numbers, and refuses the largest.
        mantissa <<= exponent % _POWER_STEP
        text = str(_EXACT.multiply(mantissa, _power_of_two(exponent // _POWER_STEP)))
    else:
        scaled = _shift_right(mantissa * _SCALE, -exponent)
        if scaled == 0:
            return b"0"
        whole, fraction = divmod(scaled, _SCALE)
        text = str(whole)
        if fraction:
            text += f".{fraction:0{_DECIMALS}d}".rstrip("0")
    return (("-" if signed_mantissa < 0 else "") + text).encode()


def _parse_decimal(digits: bytes) -> Number | None:
    if digits[:1] in (b"+", b"-") or digits.translate(None, _DECIMAL_CHARS):
        return None
    try:
        value = Decimal(digits.decode())
    except InvalidOperation:
        return None
    if not value:
        return (0, 0)
    if abs(value.adjusted()) > _GREATEST_DIGITS:
        return None
    return _nearest(value)


def _parse_hex(digits: bytes) -> Number | None:
    """Read what follows 0x: hexadecimal digits with a point, p and a power of two."""
    mantissa_text, has_power, power_text = digits.partition(b"p")
    power = 0
    if has_power:
        unsigned = power_text[1:] if power_text[:1] in (b"+", b"-") else power_text
        magnitude = parse_digits(unsigned, _HEX_EXPONENT_DIGITS)
        if magnitude is None:
            return None
        power = -magnitude if power_text[:1] == b"-" else magnitude
    whole, _, fraction = mantissa_text.partition(b".")
    try:
        mantissa = int((whole + fraction).decode(), 16) if whole + fraction else None
    except ValueError:
        return None
    if mantissa is None or not (whole + fraction).isalnum():
        return None
    if mantissa == 0:
        return (0, 0)
    exponent = power - 4 * len(fraction)
    if abs(mantissa.bit_length() + exponent) > 2 * _TOP_EXPONENT:
        return None
    rounded = _round(mantissa, exponent)
    return rounded if rounded is not None and rounded[0] else None


def _nearest(value: Decimal) -> Number | None:
    """Return the number nearest to a positive value; None if it overflows or vanishes.

    A long value stays decimal: the time to convert it to an int would grow with the square of its
    length.
    """
    bits = value.adjusted() * 3322 // 1000  # 3.322 is log2(10).
    # Scale by a power of two so that the whole part has more bits than the precision.
    steps = (bits - _PRECISION_BITS - _SPARE_BITS) // _POWER_STEP
    if steps > 0:
        quotient, rest = _EXACT.divmod(value, _power_of_two(steps))
        whole = int(quotient)
        exact = not rest
    else:
        scaled = _EXACT.multiply(value, _power_of_two(-steps))
        whole = int(scaled)
        exact = whole == scaled
    # One more bit records whether anything was cut off, so that a tie is rounded correctly.
    sticky_bit = 0 if exact else 1
    rounded = _round(whole << 1 | sticky_bit, steps * _POWER_STEP - 1)
    return rounded if rounded is not None and rounded[0] else None


@cache
def _power_of_two(steps: int) -> Decimal:
    """Return 2 to the power of `steps * _POWER_STEP`."""
    return _EXACT.power(2, steps * _POWER_STEP)


def _round(mantissa: int, exponent: int) -> Number | None:
    """Round a mantissa >= 0 to the precision; None if the number overflows."""
    excess = max(mantissa.bit_length() - _PRECISION_BITS, _MIN_EXPONENT - exponent)
    if excess > 0:
        mantissa = _shift_right(mantissa, excess)
        exponent += excess
    if mantissa.bit_length() + exponent > _TOP_EXPONENT:
        return None
    return (mantissa, exponent) if mantissa else (0, 0)


def _shift_right(value: int, bits: int) -> int:
    """Divide by a power of two, to nearest, ties to even."""
    quotient = value >> bits
    rest = value - (quotient << bits)
    half = 1 << (bits - 1)
    if rest > half or (rest == half and quotient & 1):
        quotient += 1
    return quotient
