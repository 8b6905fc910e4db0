cimport cython
from libc.stdint cimport uint32_t, uint64_t


cdef uint32_t _HARD_STATE, _ENTRIES
cdef uint64_t _ROW_ENTRIES_BYTES, _ROW_DISTANCE_BYTES, _HARD_STATE_BYTES
cdef object _check_entries


cdef class Row:
    cdef readonly uint64_t first_index, sequence, offset, size_bytes
    cdef public uint64_t last_index
    cdef readonly uint32_t item
    cdef readonly bint copied


cdef class LogEnd:
    cdef public uint64_t last_index
    cdef public object hard_state_payload
    cdef public list rows


@cython.locals(
    at=Py_ssize_t, kind=uint32_t, first_index=uint64_t, size_bytes=uint64_t, count=uint64_t,
    end=LogEnd, row=Row,
)
cpdef continue_logs(dict ends, items, Py_ssize_t start, uint64_t sequence, uint64_t offset)
