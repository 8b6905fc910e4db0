"""Sine, cosine and arcsine that are the same on all machines.

The functions of `math` come from the C library, whose last bits differ between versions and
processors. A distance in `geohashes.py` can decide what a write stores, so replicas would diverge.
The functions here use only operations that IEEE 754 rounds exactly, and the interpreter fuses none
of them. Their error is at most two units in the last place. Logs depend on their exact results.
"""

import math
from typing import Final

_QUARTER: Final = math.pi / 2
_QUARTER_HEAD: Final = 1.5707963267341256
"""The first 33 bits of pi / 2, so that small multiples are exact."""
_QUARTER_TAIL: Final = 6.077100506506192e-11
"""The rest of pi / 2."""
_SINE: Final = [(-1) ** n / math.factorial(2 * n + 1) for n in range(1, 10)]
_COSINE: Final = [(-1) ** n / math.factorial(2 * n) for n in range(1, 10)]
_ARCSINE: Final = [math.comb(2 * n, n) / (4**n * (2 * n + 1)) for n in range(1, 27)]
"""The coefficients of Taylor's series, without the first."""


def sin(angle: float) -> float:
    """Return the sine of an angle of at most a few turns."""
    return _sine(angle, 0)


def cos(angle: float) -> float:
    """Return the cosine of an angle of at most a few turns."""
    return _sine(angle, 1)


def asin(sine: float) -> float:
    """Return the arcsine of a number from 0 to 1."""
    if sine > 0.5:
        return _QUARTER - 2 * asin(math.sqrt((1 - sine) / 2))
    return sine + sine * _series(_ARCSINE, sine * sine)


def _sine(angle: float, further_quarters: int) -> float:
    """Return the sine of `angle + further_quarters * pi / 2`.

    The angle is reduced by whole quarter turns, to a rest for which the series converge fast.
    """
    quarters = round(angle / _QUARTER)
    rest = angle - quarters * _QUARTER_HEAD - quarters * _QUARTER_TAIL
    quarters += further_quarters
    if quarters % 2:
        value = 1 + _series(_COSINE, rest * rest)
    else:
        value = rest + rest * _series(_SINE, rest * rest)
    return -value if quarters & 2 else value


def _series(coefficients: list[float], square: float) -> float:
    total = 0.0
    power = 1.0
    for coefficient in coefficients:
        power *= square
        before = total
        total += coefficient * power
        if total == before:
            break
    return total
