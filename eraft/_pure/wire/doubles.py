"""The text of a double as Redis 7.4 writes it, by Loitsch's algorithm Grisu2.

`repr` would not do: about one double in 1,000 has other digits there. Grisu2 takes the bounds
between which all numbers read back as the same double, and scales them by a power of ten in
integers of 64 bits. It then chooses the number with the fewest digits between them.
"""

from decimal import Decimal
from functools import cache
from math import ceil, frexp, inf, ldexp, log10


@cache
def scaling(twos: int) -> tuple[int, int, int]:
    """Return Grisu2's power of ten for a binary exponent: its exponent, 64 bits, and a shift.

    The shift is the position of the point in the upper half of their product with a mantissa.
    """
    scale = (ceil((3 - twos) * log10(2)) + 3) // 8 * 8 + 4
    power: int = (10 ** (scale + 400) << 1200) // pow(10, 400)
    return scale, ((power >> (power.bit_length() - 65)) + 1) >> 1, 1264 - power.bit_length() - twos


def double_text(number: float) -> bytes:
    """Return a short text that reads back as the same double."""
    if not 0 < abs(number) < inf or (abs(number) <= 2**62 and number % 1 == 0):
        return b"%.0f" % number
    fraction, twos = frexp(abs(number))
    middle = int(ldexp(fraction, 64))
    half = 1 << max(10, -1011 - twos)  # half of the step to the next double
    # At a power of two, the step to the next lower double is only half as large.
    bounds = middle - (512 if (fraction, half) == (0.5, 1024) else half), middle, middle + half
    scale, power, shift = scaling(twos)
    low, near, high = (((it * power + 2**63) >> 64) * 10**20 for it in bounds)
    # Narrow the bounds by one unit of the product, to allow for its rounding.
    low = low + 10**20
    high = high - 10**20
    unit = 10**30 << shift
    tens = 10 - scale
    while high % unit > high - low:  # no multiple of the unit is between the bounds
        unit = unit // 10
        tens = tens - 1
    digits = min(high // unit, max(-(-low // unit), (near + unit // 2) // unit))
    sign = "-" if number < 0 else ""
    value = Decimal(f"{sign}{digits}e{tens}")
    # A plain text has no exponent. `tens` is the power of ten of the last digit.
    is_plain = -7 < tens <= 7 or (tens < 0 and abs(value.adjusted()) < 4)
    return format(value, "f" if is_plain else "e").encode()
