"""The cursor of compiled handlers: the key that a write is at."""

cimport cython
from libc.stdint cimport uint32_t, uint64_t

from eraft._core.kv.key_index cimport KeyIndex, Position
from eraft._core.kv.row_codec cimport Bulk
from eraft._core.kv.tree cimport Pages, Tree
from eraft._shared.row_state cimport RowState

cdef enum:
    # In the flags of a row: see `eraft.shardkv.types.value_types`.
    HASH = 1
    LIST = 2
    SET = 3
    SORTED_SET = 4
    STREAM = 5
    PIECES = 6
    PAGED = 8
    PAGED_STRING = PIECES | PAGED
    FIELD_EXPIRY = 16


@cython.final
cdef class Key:
    # The time by the log's clock, which decides whether a key has expired.
    cdef uint64_t clock_ms
    # For reads outside the log: the present time. A key that is due by then is left to Python.
    cdef uint64_t now_ms
    # How many collections were found, and how many were not.
    cdef Py_ssize_t hits, misses
    # The earliest time of a new expiry index entry, 0 if there is none.
    cdef uint64_t earliest_ms
    # Bytes of the rows that were read and written.
    cdef Py_ssize_t work_bytes
    # The work budget of a whole turn. Beyond it commands take the slow path, which can pause.
    cdef Py_ssize_t turn_bytes
    # Whether the replies are needed. If not, as at a follower, handlers may skip making them.
    cdef bint answers
    # Space left for values in replies.
    cdef Py_ssize_t reply_bytes
    # The weight that further replies may have, as in `eraft._pure.kv.apply.Entry`.
    cdef Py_ssize_t room_bytes
    # Whether a row was read from the store, which counts work of its own.
    cdef bint fetched
    # Whether a command has written a key on which tickets wait, or a note. They are served next.
    cdef bint signalled
    # The progress of a partly executed command (`eraft._pure.kv.apply.Begun`), or None.
    cdef tuple begun
    # The tag that replies strip from keys. While it is None, such replies take the slow path.
    cdef bytes tag
    # The `TicketIndex` whose tickets are served after each command, or None.
    cdef object tickets
    # `Ownership.epoch_of`. While it is None, watched keys take the slow path.
    cdef object epoch_of
    cdef KeyIndex index

    # Whether this group serves the bucket of the present key.
    cdef bint owned
    # After `probe` or `find`: the key's expiry time, 0 for none.
    cdef uint64_t expiry_ms
    # After `read` or `read_row`: the key's value, which points into `_row`.
    cdef Bulk value
    # After `open`: the `FIELD_EXPIRY` of a hash, 0 for none.
    cdef uint64_t field_expiry_ms

    cdef RowState _rows
    cdef Py_buffer _served
    cdef dict _unwritten
    cdef object _cached
    cdef set _large
    cdef bint _lazy_expiry_index
    cdef bytes _prefix
    cdef bytes _expiry_prefix
    cdef uint64_t _version
    cdef uint32_t _digest
    cdef Py_ssize_t _size_bytes
    cdef Py_ssize_t _replaced
    cdef bytes _row_key
    # The row key and the bucket of the last `move`.
    cdef bytes _named
    cdef int _named_bucket
    cdef bytes _row
    # Whether the key index covers the present key yet, and the key's position there.
    cdef bint _known
    cdef Position _pos
    # These three are None until a command opens a collection.
    cdef Pages _pages
    cdef dict _awaited, _arrivals
    # None while keyspace notifications are off.
    cdef object _notifier
    cdef frozenset _notified
    # None unless clients track keys: see `ReplicaRows.changed`.
    cdef list _changed

    cdef void begin(self, uint64_t version, uint64_t clock_ms) noexcept
    cdef int move(self, const Bulk *key) except -1
    cdef int move_to_row(self, const Bulk *row_tail) except -1
    cdef int prefetch_row(self) except -1
    cdef int probe(self) except -1
    cdef bint find(self) except -1
    cdef int read_row(self, int fields=*) except -1
    cdef int read(self) except -1
    cdef object reply(self)
    cdef bytes returned(self, bytes value)
    cdef bytes untagged(self, const Bulk *name)
    cdef int set(self, const Bulk *value, uint64_t expiry_ms) except -1
    cdef int set_expiry(self, uint64_t expiry_ms) except -1
    cdef int put_changed(self, bytes row, uint64_t expiry_ms) except -1
    cdef int delete(self) except -1
    cdef Tree open(self, int kind, bint is_first=*, int fields=*)
    cdef int store(self, Tree tree, int kind, bytes notification, uint64_t fields_ms=*) except -1
    cdef int write_pages(self) except -1
    cdef int reindex_expiry(self, uint64_t old_ms, uint64_t new_ms) except -1
    cdef int reindex_fields(self, uint64_t old_ms, uint64_t new_ms) except -1
    cdef int unindex_due(self, uint64_t due_ms) except -1
    cdef int notify(self, bytes name) except -1
    cdef int save(self) except -1

    cdef int _move(self, bytes row_key, int bucket) except -1
    cdef int _put(self, bytes row, uint64_t expiry_ms, bint is_large) except -1
    cdef int _remove(self) except -1
    cdef int _note_change(self) except -1
    cdef int _count_arrivals(self, Tree tree, int kind) except -1
    cdef int _before_put(self) except -1
    cdef int _begin_pages(self) except -1
    cdef int _write_page(self, bytes row_key, bytes row) except -1
    cdef int _release_pages(self) except -1
    cdef int _index_expiry(self, uint64_t stored_ms, bytes row, unsigned char mark=*) except -1
    cdef bytes _expiry_key(self, uint64_t expiry_ms)
    cdef int _change(self, bytes row_key, bytes row) except -1
