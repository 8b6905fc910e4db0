"""The encoder of replies, which turns reply values into RESP2 or RESP3.

A pending reply calls `encode` when its commands are answered, and the node reaches this module
through `resp`. It writes all replies into one buffer, which stays on the stack while they are
small, so that no element needs a Python object of its own.

The twin `eraft._pure.wire.reply` documents the interface.
"""

from typing import Any

from cpython.bytes cimport (
    PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE,
)
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_CheckExact
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.math cimport INFINITY, frexp
from libc.stdint cimport uint64_t
from libc.string cimport memcpy

from eraft._core.wire.resp_h cimport ERAFT_LINE_BYTES, eraft_write_number
from eraft._pure.wire.doubles import scaling

cdef extern from "Python.h":
    ctypedef unsigned long long uint128 "unsigned __int128"
    int Py_EnterRecursiveCall(const char *where) except *
    void Py_LeaveRecursiveCall()

cdef enum:
    STACK_BYTES = 2048
    OK_BYTES = 5

Reply = Any


class Simple(bytes):
    __slots__ = ()


class ReplyError(bytes):
    __slots__ = ()


class Verbatim(bytes):
    __slots__ = ()


class Set(list):
    __slots__ = ()


class Pairs(list):
    __slots__ = ()


class NamedPairs(list):
    __slots__ = ()


OK = Simple(b"OK")
NO_ARRAY = type("NoArray", (), {"__slots__": ()})()

cdef object _ok = OK
cdef object _no_array = NO_ARRAY
cdef object _simple = Simple
cdef object _error = ReplyError
cdef object _verbatim = Verbatim
cdef object _set = Set
cdef object _pairs = Pairs
cdef object _named_pairs = NamedPairs
cdef bytes _one_line = bytes.maketrans(b"\r\n", b"  ")

cdef struct Output:
    unsigned char *data
    Py_ssize_t size
    Py_ssize_t capacity
    # NULL while `data` is on the stack.
    unsigned char *heap
    bint resp3
    bint is_cached  # doubles have the text of `reply_codec`


cdef unsigned char *_room(Output *out, Py_ssize_t size) except NULL:
    """Return where `size` more bytes may be written."""
    cdef Py_ssize_t needed = out.size + size
    cdef unsigned char *grown
    if needed > out.capacity:
        needed += needed >> 1
        grown = <unsigned char *>PyMem_Realloc(out.heap, <size_t>needed)
        if grown == NULL:
            raise MemoryError
        if out.heap == NULL:
            memcpy(grown, out.data, <size_t>out.size)
        out.data = out.heap = grown
        out.capacity = needed
    return out.data + out.size


cdef int _number(Output *out, unsigned char mark, long long number) except -1:
    cdef unsigned char *start = _room(out, ERAFT_LINE_BYTES)
    cdef uint64_t size = <uint64_t>number
    if number < 0:
        size = 0 - size
    out.size += eraft_write_number(start, mark, size, number < 0) - start
    return 0


cdef int _line(Output *out, unsigned char mark, bytes text) except -1:
    """Write mark, text and the end of the line."""
    cdef Py_ssize_t size = PyBytes_GET_SIZE(text)
    cdef unsigned char *pos = _room(out, size + 3)
    pos[0] = mark
    memcpy(pos + 1, PyBytes_AS_STRING(text), <size_t>size)
    memcpy(pos + 1 + size, b"\r\n", 2)
    out.size += size + 3
    return 0


cdef int _bulk(Output *out, bytes value, unsigned char mark=b"$") except -1:
    cdef Py_ssize_t size = PyBytes_GET_SIZE(value)
    cdef unsigned char *start = _room(out, size + ERAFT_LINE_BYTES + 2)
    cdef unsigned char *pos = eraft_write_number(start, mark, <uint64_t>size, False)
    memcpy(pos, PyBytes_AS_STRING(value), <size_t>size)
    memcpy(pos + size, b"\r\n", 2)
    out.size += pos + size + 2 - start
    return 0


cdef int _integer(Output *out, object value) except -1:
    cdef int overflow = 0
    cdef long long number = PyLong_AsLongLongAndOverflow(value, &overflow)
    if overflow:
        return _line(out, b":", b"%d" % value)
    return _number(out, b":", number)


cdef int _null(Output *out) except -1:
    return _line(out, b"_", b"") if out.resp3 else _line(out, b"$", b"-1")


cdef int _container(Output *out, object reply) except -1:
    Py_EnterRecursiveCall(b" while encoding a reply")
    try:
        # The twin's table shows how each kind of pairs is written in RESP2 and in RESP3.
        if isinstance(reply, dict) or type(reply) is (_named_pairs if out.resp3 else _pairs):
            if out.resp3:
                _number(out, b"%", len(reply))
            else:
                _number(out, b"*", 2 * len(reply))
            for name, value in reply.items() if isinstance(reply, dict) else reply:
                _encode(out, name)
                _encode(out, value)
        else:
            _number(out, b"~" if out.resp3 and type(reply) is _set else b"*", len(reply))
            for item in reply:
                _encode(out, item)
    finally:
        Py_LeaveRecursiveCall()
    return 0


cdef int _bool(Output *out, bint value) except -1:
    if out.resp3:
        return _line(out, b"#", b"t" if value else b"f")
    return _number(out, b":", value)


cdef uint64_t _grisu2(double value, int *tens) except 0:
    """Return the digits of a positive double, and set the exponent of the last one.

    This is Loitsch's Grisu2, as Redis 7.4 uses it. `eraft._pure.wire.doubles` explains the steps.
    """
    cdef int twos = 0
    cdef int scale, shift
    cdef uint128 middle = <uint64_t>(frexp(value, &twos) * 2.0**64)
    cdef uint128 unit
    cdef uint128 one = 1
    cdef uint64_t power, first, last
    # `half` is half of the step to the next double, and `below` the same towards the previous one.
    # At a power of two, the step down is only half as large as the step up.
    cdef uint64_t half = 1ULL << max(10, -1011 - twos)
    cdef uint64_t below = 512 if middle == one << 63 and half == 1024 else half
    scale, power, shift = scaling(twos)
    cdef uint128 low = (((middle - below) * power + (one << 63)) >> 64) + 1
    cdef uint128 high = (((middle + half) * power + (one << 63)) >> 64) - 1
    middle = (middle * power + (one << 63)) >> 64
    unit = one << shift
    tens[0] = -scale
    while high - low < unit:
        low = 10 * low
        middle = 10 * middle
        high = 10 * high
        tens[0] = tens[0] - 1
    first, last = (low + unit - 1) >> shift, high >> shift
    while (first + 9) // 10 <= last // 10:  # a number with a digit less is between the bounds too
        first = (first + 9) // 10
        last = last // 10
        unit = 10 * unit
        tens[0] = tens[0] + 1
    return min(last, max(first, <uint64_t>((middle + (unit >> 1)) // unit)))


cpdef bytes double_text(double value):
    cdef unsigned char[32] text
    cdef int tens = 0
    cdef int count = 1
    cdef int start = 32
    if not 0 < abs(value) < INFINITY:
        return b"%g" % value
    if abs(value) <= 2.0**62 and value == <double><long long>value:  # as most scores are
        # This writes an integer of RESP, and cuts off its ":" and its CR LF.
        return text[1:eraft_write_number(text, b":", <uint64_t>abs(value), value < 0) - text - 2]
    cdef uint64_t digits = _grisu2(abs(value), &tens)
    cdef uint64_t power = 10
    while power <= digits:
        power = 10 * power
        count = count + 1
    # A plain text has no exponent. `tens` is the power of ten of the last digit.
    cdef bint is_plain = -7 < tens <= 7 or (tens < 0 and abs(tens + count - 1) < 4)
    cdef int place = min(tens, 0) if is_plain else 1 - count
    while digits or place <= 0:  # from the last place to the first one
        start -= 1
        text[start] = 48
        if place >= tens or not is_plain:
            text[start] = 48 + digits % 10
            digits = digits // 10
        place += 1
        if place == 0:
            start -= 1
            text[start] = b"."
    if value < 0:
        start -= 1
        text[start] = b"-"
    return text[start:32] if is_plain else text[start:32] + b"e%+d" % (tens + count - 1)


cdef int _float(Output *out, double value) except -1:
    # Below 1e17, a whole number has the same text both ways, and `double_text` is faster.
    cdef bint is_same = abs(value) < 1e17 and value == <double><long long>value
    cdef bytes text = b"%.17g" % value if out.is_cached and not is_same else double_text(value)
    return _line(out, b",", text) if out.resp3 else _bulk(out, text)


cdef int _encode(Output *out, object reply) except -1:
    if PyBytes_CheckExact(reply):
        return _bulk(out, <bytes>reply)
    if PyLong_CheckExact(reply):
        return _integer(out, reply)
    if reply is None:
        return _null(out)
    if isinstance(reply, bytes):
        if isinstance(reply, _simple):
            return _line(out, b"+", <bytes>reply)
        if isinstance(reply, _error):
            return _line(out, b"-", (<bytes>reply).translate(_one_line))
        if out.resp3 and isinstance(reply, _verbatim):
            return _bulk(out, b"txt:" + <bytes>reply, b"=")
        return _bulk(out, <bytes>reply)
    if isinstance(reply, (list, tuple, dict)):
        return _container(out, reply)
    if isinstance(reply, bool):
        return _bool(out, reply)
    if isinstance(reply, int):
        return _integer(out, reply)
    if isinstance(reply, float):
        return _float(out, reply)
    if reply is _no_array:
        return _null(out) if out.resp3 else _line(out, b"*", b"-1")
    raise TypeError(f"not a reply: {type(reply).__name__}")


cdef bytes _oks(Py_ssize_t count):
    cdef bytes data = PyBytes_FromStringAndSize(NULL, OK_BYTES * count)
    cdef char *pos = PyBytes_AS_STRING(data)
    cdef Py_ssize_t i
    for i in range(count):
        memcpy(pos + OK_BYTES * i, b"+OK\r\n", OK_BYTES)
    return data


cpdef bytes encode(list replies, Py_ssize_t start, Py_ssize_t stop, int protocol, bint cached=0):
    cdef unsigned char[STACK_BYTES] stack
    cdef Output out
    cdef Py_ssize_t i = start
    if not 0 <= start <= stop <= len(replies):
        raise ValueError(f"replies {start} to {stop} of {len(replies)}")
    _check(protocol)
    # Replies that are all OK, as to a pipeline of SETs, have a known size and need no buffer.
    while i < stop and replies[i] is _ok:
        i += 1
    if i == stop:
        return _oks(stop - start)
    out.data = stack
    out.heap = NULL
    out.size = 0
    out.capacity = STACK_BYTES
    out.resp3 = protocol == 3
    out.is_cached = cached
    try:
        for i in range(start, stop):
            if replies[i] is _ok:
                _line(&out, b"+", <bytes>_ok)
            else:
                _encode(&out, replies[i])
        return PyBytes_FromStringAndSize(<char *>out.data, out.size)
    finally:
        PyMem_Free(out.heap)


cdef int _check(int protocol) except -1:
    if protocol != 2 and protocol != 3:
        raise ValueError(f"protocol {protocol}: must be 2 or 3")
    return 0


cpdef bytes encode_one(reply, int protocol):
    return encode([reply], 0, 1, protocol)


cpdef bytes encode_command(args):
    return encode([args], 0, 1, 2)


def encode_null(int protocol):
    _check(protocol)
    return b"_\r\n" if protocol == 3 else b"$-1\r\n"
