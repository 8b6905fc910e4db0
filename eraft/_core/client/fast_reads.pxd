"""Replies to fast-path reads."""

from libc.stdint cimport int64_t, uint64_t

from eraft._shared.pending_replies cimport Counts


cpdef Py_ssize_t count_replies(int64_t shape, Py_ssize_t keys) noexcept
cpdef bytes encode(
    list rows, Py_ssize_t start, Py_ssize_t stop, int64_t shape,
    uint64_t clock_ms, uint64_t now_ms, int protocol, Counts counts
)
