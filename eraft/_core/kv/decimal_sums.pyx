# cython: cdivision=True
"""The arithmetic of HINCRBYFLOAT for short decimal numbers, which fits into integers of 128 bits.

The handler of that command calls `add`. The result has to be that of
`eraft.shardkv.types.longdouble`, which explains the rounding and handles all other numbers. C's
`long double` would not do: its precision depends on the machine.
"""

from libc.stdint cimport uint64_t

from eraft._core.kv.row_codec cimport Bulk

cdef extern from * nogil:
    ctypedef unsigned long long uint128 "unsigned __int128"
    int __builtin_clzll(uint64_t number)

cdef enum:
    PRECISION_BITS = 64
    # With these numbers of digits, a number and its power of ten stay below 2**128 when shifted.
    MAX_WHOLE_DIGITS = 15
    MAX_DECIMALS = 19
    # Two mantissas whose exponents differ by at most this can be aligned and added.
    MAX_ALIGNMENT = 62
    ZERO = 48  # the character "0"

cdef struct Number:
    # Its value is mantissa / 2**shift.
    bint is_negative
    uint128 mantissa
    int shift

# A result has 17 decimals.
cdef uint64_t _scale = 100000000000000000ULL


cdef bytes add(const Bulk *first, const Bulk *second):
    """Return the text of a sum, or None if `longdouble` has to compute it.

    That is so if a number is not of the form -123.456, if it has too many digits, or if the two
    differ too much in magnitude to be aligned.
    """
    cdef Number a, b
    if not (_parse(first, &a) and _parse(second, &b)):
        return None
    # A zero takes the shift of the other number, so that it can always be aligned.
    if not a.mantissa:
        a.shift = b.shift
    if not b.mantissa:
        b.shift = a.shift
    cdef int shift = max(a.shift, b.shift)
    if shift - min(a.shift, b.shift) > MAX_ALIGNMENT:
        return None
    a.mantissa <<= shift - a.shift
    b.mantissa <<= shift - b.shift
    if a.mantissa < b.mantissa:
        a, b = b, a
    if a.is_negative == b.is_negative:
        a.mantissa += b.mantissa
    else:
        a.mantissa -= b.mantissa
    # Round the sum to the 64 bits of a long double's mantissa.
    cdef int excess = max(_bit_length(a.mantissa) - PRECISION_BITS, 0)
    a.mantissa = _divide(a.mantissa, <uint128>1 << excess)
    a.shift = shift - excess
    return _to_text(&a)


cdef bint _parse(const Bulk *text, Number *number) noexcept:
    """Find the number that is nearest to a text; return False if that has another form."""
    cdef uint128 digits = 0
    cdef uint128 power = 1
    cdef Py_ssize_t start, point, i
    number.is_negative = text.size > 0 and text.data[0] == b"-"
    start = point = 1 if number.is_negative else 0
    while point < text.size and text.data[point] != b".":
        point += 1
    if not 0 < point - start <= MAX_WHOLE_DIGITS or text.size - point - 1 > MAX_DECIMALS:
        return False
    for i in range(start, text.size):
        if i == point:
            continue
        if not ZERO <= text.data[i] <= ZERO + 9:
            return False
        digits = digits * 10 + (text.data[i] - ZERO)
        if i > point:
            power *= 10
    # Choose the shift so that the mantissa has 64 bits. The estimate can be one too low.
    number.shift = PRECISION_BITS - 1 + _bit_length(power) - _bit_length(digits)
    if _bit_length((digits << number.shift) // power) < PRECISION_BITS and digits:
        number.shift += 1
    number.mantissa = _divide(digits << number.shift, power)
    return True


cdef bytes _to_text(const Number *number):
    cdef uint128 scaled = _divide(number.mantissa * _scale, <uint128>1 << number.shift)
    if not scaled:
        return b"0"
    cdef uint64_t whole = <uint64_t>(scaled // _scale)
    cdef uint64_t fraction = <uint64_t>(scaled % _scale)
    cdef bytes text = (b"%d.%017d" % (whole, fraction)).rstrip(b"0").rstrip(b".")
    return b"-" + text if number.is_negative else text


cdef uint128 _divide(uint128 dividend, uint128 divisor) noexcept:
    """Divide to the nearest integer, with ties to even."""
    cdef uint128 quotient = dividend // divisor
    cdef uint128 below = dividend % divisor
    cdef uint128 above = divisor - below
    if below > above or (below == above and quotient & 1):
        return quotient + 1
    return quotient


cdef int _bit_length(uint128 number) noexcept:
    cdef uint64_t high = <uint64_t>(number >> 64)
    if high:
        return 128 - __builtin_clzll(high)
    return 64 - __builtin_clzll(<uint64_t>number) if number else 0
