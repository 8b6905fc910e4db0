from libc.stdint cimport int64_t, uint32_t

from eraft._shared.shadow_pages cimport ShadowPages


cdef class RowState:
    cdef public object key_index, notifier
    cdef public bytes data_prefix, expiry_prefix
    cdef public dict rows, awaited, signalled, unnoted, arrivals
    cdef public set large
    cdef public list changed, noted
    cdef readonly ShadowPages shadows
    cdef public int64_t size_hint, replaced, new_pages, _work_bytes, max_returns
    cdef public uint32_t digest
    cdef public int protocol
    cdef public bint late_expiries, importing, has_pages, has_garbage
