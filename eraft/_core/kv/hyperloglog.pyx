"""HyperLogLog sketches, for PFADD, PFCOUNT and PFMERGE in `eraft.shardkv.commands.hyperloglogs`.

These commands hash each element, or visit all 16,384 registers, which is slow in the interpreter. A
call copies a sketch only when it first has to change a register.

The twin `eraft._pure.kv.hyperloglog` documents the interface and the format.
"""

from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport uint64_t
from libc.string cimport memcpy, memmove, memset

cdef extern from * nogil:
    int __builtin_ctzll(uint64_t number)

cdef enum:
    INDEX_BITS = 14
    COUNT = 1 << INDEX_BITS
    HEADER = 16
    DENSE_BYTES = HEADER + (COUNT >> 2) * 3
    # A sparse sketch becomes dense if it would outgrow this size. Logs depend on it.
    SPARSE_BYTES = 3000
    ENCODING_AT = 4
    OUTDATED_AT = 15
    LONG_ZEROS = 0x40
    VALUES = 0x80
    MAX_SPARSE_VALUE = 32
    MAX_VALUE_RUN = 4
    MAX_SHORT_RUN = 64
    # After a change, this many runs are checked for a merge with the next. Logs depend on it.
    JOINED_RUNS = 5
    # SHIFT, SEED and FACTOR are the constants of the hash function, MurmurHash64A.
    SHIFT = 47

cdef uint64_t SEED = 0xADC83B19ULL
cdef uint64_t FACTOR = 0xC6A4A7935BD1E995ULL

REGISTERS = COUNT
HEADER_BYTES = HEADER
EMPTY = b"HYLL\1" + bytes(11) + b"\x7f\xff"


cdef struct Sketch:
    # Points to the caller's bytes until the first change, and to the copy in `own` after it.
    const unsigned char *data
    Py_ssize_t size
    unsigned char own[DENSE_BYTES]
    # The decoded registers, one in each byte. They are valid only while the sketch is sparse.
    unsigned char registers[COUNT]


cdef inline int _run_bytes(const unsigned char *run) noexcept nogil:
    return 2 if run[0] >> 6 == 1 else 1


cdef inline int _run_length(const unsigned char *run) noexcept nogil:
    if run[0] & VALUES:
        return (run[0] & 3) + 1
    return ((run[0] & 63) << 8 | run[1]) + 1 if run[0] & LONG_ZEROS else run[0] + 1


cdef inline int _run_value(const unsigned char *run) noexcept nogil:
    return (run[0] >> 2 & 31) + 1 if run[0] & VALUES else 0


cdef inline unsigned char *_write_run(unsigned char *pos, int value, int length) noexcept nogil:
    if length == 0:
        return pos
    if value:
        pos[0] = <unsigned char>(VALUES | (value - 1) << 2 | (length - 1))
    elif length <= MAX_SHORT_RUN:
        pos[0] = <unsigned char>(length - 1)
    else:
        pos[0] = <unsigned char>(LONG_ZEROS | (length - 1) >> 8)
        pos[1] = (length - 1) & 255
        pos += 1
    return pos + 1


cdef inline int _packed(const unsigned char *sketch, int index) noexcept nogil:
    """Return a register of a dense sketch. Four of them share three bytes."""
    cdef const unsigned char *pos = sketch + HEADER + (index >> 2) * 3
    return (pos[0] | pos[1] << 8 | pos[2] << 16) >> (index & 3) * 6 & 63


cdef inline void _pack(unsigned char *sketch, int index, int value) noexcept nogil:
    cdef unsigned char *pos = sketch + HEADER + (index >> 2) * 3
    cdef int flipped = (_packed(sketch, index) ^ value) << (index & 3) * 6
    pos[0] ^= flipped & 255
    pos[1] ^= flipped >> 8 & 255
    pos[2] ^= flipped >> 16


cdef int _open(Sketch *sketch, bytes given) except -1:
    """Point `sketch` to the given bytes, and decode a sparse one; ValueError if it is damaged."""
    cdef const unsigned char *pos = given
    cdef const unsigned char *end = pos + len(given)
    cdef int index = 0
    cdef int length
    sketch.data = pos
    sketch.size = len(given)
    if sketch.size == DENSE_BYTES and pos[ENCODING_AT] == 0:
        return 0
    if sketch.size > HEADER and pos[ENCODING_AT] == 1:
        memset(sketch.registers, 0, COUNT)
        pos += HEADER
        while pos < end and _run_bytes(pos) <= end - pos and index + _run_length(pos) <= COUNT:
            length = _run_length(pos)
            if pos[0] & VALUES:
                memset(&sketch.registers[index], _run_value(pos), <size_t>length)
            index += length
            pos += _run_bytes(pos)
    if index != COUNT or pos != end:
        raise ValueError("a damaged HyperLogLog")
    return 0


cdef inline int _register(const Sketch *sketch, int index) noexcept nogil:
    return sketch.registers[index] if sketch.data[ENCODING_AT] else _packed(sketch.data, index)


cdef void _make_dense(Sketch *sketch) noexcept nogil:
    cdef int index
    memmove(sketch.own, sketch.data, HEADER)
    memset(&sketch.own[HEADER], 0, DENSE_BYTES - HEADER)
    sketch.own[ENCODING_AT] = 0
    sketch.data = sketch.own
    sketch.size = DENSE_BYTES
    for index in range(COUNT):
        if sketch.registers[index]:
            _pack(sketch.own, index, sketch.registers[index])


cdef bint _split_run(Sketch *sketch, int index, int value) noexcept nogil:
    """Give a register a run of its own; return False if the sketch has to become dense."""
    cdef unsigned char[5] runs
    cdef unsigned char *pos = &sketch.own[HEADER]
    cdef unsigned char *before = pos
    cdef unsigned char *made = runs
    cdef unsigned char *behind
    cdef int first = 0
    cdef int growth
    while first + _run_length(pos) <= index:
        first += _run_length(pos)
        before = pos
        pos += _run_bytes(pos)
    made = _write_run(made, _run_value(pos), index - first)
    made = _write_run(made, value, 1)
    made = _write_run(made, _run_value(pos), first + _run_length(pos) - index - 1)
    behind = pos + _run_bytes(pos)
    growth = <int>((made - &runs[0]) - (behind - pos))
    if sketch.size + growth > SPARSE_BYTES:
        return False
    memmove(behind + growth, behind, <size_t>(&sketch.own[0] + sketch.size - behind))
    memcpy(pos, runs, <size_t>(made - &runs[0]))
    sketch.size += growth
    _join_runs(sketch, before)
    return True


cdef void _join_runs(Sketch *sketch, unsigned char *pos) noexcept nogil:
    """Merge neighbouring runs of the same value, among the next few from `pos` on."""
    cdef unsigned char *last = &sketch.own[sketch.size - 1]
    for _ in range(JOINED_RUNS):
        if pos >= last:
            break
        # A run of values is one byte: its upper six bits are the flag and the value, and its lower
        # two the length. So adding to the second run's byte lengthens that run.
        if (
            pos[0] & VALUES and pos[0] >> 2 == pos[1] >> 2
            and _run_length(pos) + _run_length(pos + 1) <= MAX_VALUE_RUN
        ):
            pos[1] += _run_length(pos)
            memmove(pos, pos + 1, <size_t>(last - pos))
            last -= 1
            sketch.size -= 1
        else:
            pos += _run_bytes(pos)


cdef bint _raise(Sketch *sketch, int index, int value) noexcept nogil:
    """Raise a register to `value` if it is lower; return whether it has changed."""
    cdef bint is_sparse = sketch.data[ENCODING_AT]
    if value <= _register(sketch, index):
        return False
    if is_sparse and (sketch.size > SPARSE_BYTES or value > MAX_SPARSE_VALUE):
        _make_dense(sketch)
    elif sketch.data != sketch.own:
        memcpy(sketch.own, sketch.data, <size_t>sketch.size)
        sketch.data = sketch.own
    if sketch.own[ENCODING_AT] == 0:
        _pack(sketch.own, index, value)
    else:
        sketch.registers[index] = <unsigned char>value
        if not _split_run(sketch, index, value):
            _make_dense(sketch)
    return True


cdef bytes _encode(const Sketch *sketch):
    cdef bytes made = PyBytes_FromStringAndSize(NULL, sketch.size)
    cdef unsigned char *pos = made
    memcpy(pos, sketch.data, <size_t>sketch.size)
    pos[OUTDATED_AT] |= 0x80
    return made


cdef uint64_t _murmur(const unsigned char *pos, Py_ssize_t left) noexcept nogil:
    """Return the MurmurHash64A of `left` bytes. The calls of `memcpy` assume little-endian."""
    cdef uint64_t state = SEED ^ <uint64_t>left * FACTOR
    cdef uint64_t word
    while left >= 8:
        memcpy(&word, pos, 8)
        word *= FACTOR
        state = (state ^ (word ^ word >> SHIFT) * FACTOR) * FACTOR
        pos += 8
        left -= 8
    if left:
        word = 0
        memcpy(&word, pos, <size_t>left)
        state = (state ^ word) * FACTOR
    state = (state ^ state >> SHIFT) * FACTOR
    return state ^ state >> SHIFT


cdef unsigned char *_registers(object registers) except NULL:
    if len(registers) != COUNT:
        raise ValueError(f"{len(registers)} registers")
    return registers


def add(bytes sketch not None, elements):
    cdef Sketch changed
    cdef bytes element
    cdef uint64_t hashed
    cdef bint has_changed = False
    _open(&changed, sketch)
    for element in elements:
        hashed = _murmur(element, len(element))
        # The low bits choose the register. Its value is the position of the lowest 1 in the other
        # 50.
        has_changed |= _raise(
            &changed, hashed % COUNT, __builtin_ctzll(hashed >> INDEX_BITS | 1ULL << 50) + 1
        )
    return _encode(&changed) if has_changed else None


def raise_to(bytes sketch not None, registers, bint dense):
    cdef Sketch changed
    cdef const unsigned char *wanted
    cdef int index
    _open(&changed, sketch)
    wanted = _registers(registers)
    if dense and changed.data[ENCODING_AT]:
        _make_dense(&changed)
    for index in range(COUNT):
        _raise(&changed, index, wanted[index] & 63)
    return _encode(&changed)


def merge(bytearray registers not None, bytes sketch not None):
    cdef unsigned char *highest = _registers(registers)
    cdef Sketch other
    cdef int index
    _open(&other, sketch)
    for index in range(COUNT):
        highest[index] = max(highest[index], <unsigned char>_register(&other, index))


def histogram(registers):
    cdef const unsigned char *values = _registers(registers)
    cdef int[256] counts
    cdef int index
    memset(counts, 0, sizeof(counts))
    for index in range(COUNT):
        counts[values[index]] += 1
    return [counts[index] for index in range(64)]
