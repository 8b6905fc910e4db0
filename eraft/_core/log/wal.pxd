"""The encoder of the write-ahead log's records, for compiled callers; see wal.pyx."""

from libc.stdint cimport uint64_t


cpdef record_size(items)
cpdef bytes encode_record(
    uint64_t salt, uint64_t segment_seq, uint64_t position, uint64_t durable_position, items
)
