"""Ordered maps with ranks, for compiled handlers; see tree.pyx."""

cimport cython
from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint32_t, uint64_t

from eraft._core.kv.row_codec cimport Bulk
from eraft._core.kv.tree_page cimport Cursor

cdef enum:
    BUFFERED_ROWS = 16


cdef struct Buffered:
    uint64_t number
    # An owned reference to the row, or to None.
    PyObject *row


cdef struct Change:
    # The item is found by its name, or by its rank if `name` is NULL.
    const Bulk *name
    uint64_t rank
    # Whether to overwrite an existing item. If not, a name stays as it is, and a rank inserts.
    bint replaces
    # NULL to remove the item.
    const Bulk *value
    # The results: whether an item has changed, the change of the number of elements, and whether
    # the item is the FIRST or LAST of the whole tree.
    bint is_done
    int growth
    int edge
    # Whether `Tree._taken` gets the old value.
    bint takes


@cython.final
cdef class Pages:
    cdef readonly Py_ssize_t work_bytes
    cdef readonly uint64_t first_number, next_number
    cdef readonly bint has_garbage
    cdef readonly uint64_t count
    # Whether a row was read from the store.
    cdef bint fetched
    # The exception to raise for a damaged tree: DamagedTree, or SlowPath in a compiled handler.
    cdef object damaged
    # The first changed PAGE rows, in the order of their numbers. Most commands change only a few,
    # and these need neither a dict nor sorting.
    cdef Buffered[BUFFERED_ROWS] buffer
    cdef int buffered
    # All other changed rows by key; None until there is one.
    cdef dict overflow
    # limits.ITEM_NAME_BYTES, for the handlers.
    cdef Py_ssize_t name_bytes

    cdef object _rows, _cached, _on_work, _refuse
    cdef dict _unwritten
    cdef unsigned char[7] _prefix
    cdef Py_ssize_t _page_bytes, _item_bytes, _element_bytes, _told_bytes
    cdef uint64_t _removed_at_once, _max_count

    cdef int begin(self, bytes row_key) except -1
    cpdef bytes read(self, uint64_t number)
    cpdef uint64_t add(self, bytes row) except 0
    cpdef int write(self, uint64_t number, bytes row) except -1
    cpdef int discard(self, bytes page) except -1
    cpdef int add_work(self, Py_ssize_t work_bytes) except -1
    cpdef dict take_changes(self)
    cdef Py_ssize_t count_changes(self) except -1
    cdef int write_counter(self) except -1
    cdef void clear(self) noexcept
    cdef bytes key_of(self, uint64_t number, unsigned char kind=*)

    cdef int _find(self, uint64_t number) noexcept
    cdef object _get(self, uint64_t number)
    cdef bint _set(self, uint64_t number, bytes row) except -1
    cdef bint _set_overflow(self, bytes key, bytes row) except -1
    cdef int _tell_work(self) except -1
    cdef uint64_t _allocate(self) except 0


@cython.final
cdef class Tree:
    cdef readonly uint32_t largest_bytes
    cdef public bytes state
    cdef public bint changed
    cdef readonly int64_t added, removed
    # The root's page, and the object that it points into: the key's row until the first change.
    cdef Bulk page
    cdef bytes _holder
    # The number of elements, 0 until it is counted.
    cdef uint64_t _count

    cdef Pages _pages
    cdef bint _unordered
    cdef bytes _taken

    cdef int load(self, Pages pages, bytes row, const Bulk *root, bint unordered) except -1
    cdef uint64_t count(self) noexcept
    cdef bint is_paged(self) noexcept
    cdef bytes encoded(self, Py_ssize_t gap_bytes)
    cdef bytes lookup(self, const Bulk *name)
    cdef uint64_t rank_below(self, const Bulk *name) except? 0
    cpdef list items(self, int64_t rank, int64_t count, bint backwards=*, bint long_values=*)
    cdef int change(self, const Bulk *name, const Bulk *value) except -2
    cdef bint add(self, const Bulk *name, const Bulk *value) except -1
    cdef int change_at(self, int64_t rank, const Bulk *value, bint replaces) except -1
    cdef bytes take(self, const Bulk *name, uint64_t rank=*)
    cpdef remove_ranks(self, int64_t rank, int64_t count)

    cdef bytes _child(self, const Cursor *at, int height)
    cdef int64_t _largest_below(self, Bulk page) except -1
    cdef bytes _value(self, const Cursor *at)
    cdef bytes _leaf_of(self, int64_t rank, Bulk *leaf, Py_ssize_t *index)
    cdef int _apply(self, Change *change) except -1
    cdef bytes _changed(self, Bulk page, Change *change, bint is_first, bint is_last)
    cdef bytes _changed_leaf(self, Bulk page, Change *change, bint is_first, bint is_last)
    cdef int _write_long(self, const Bulk *value, uint64_t number, unsigned char *out) except -1
    cdef bint _is_too_large(self, bytes page) noexcept
    cdef bytes _split(self, Bulk page, int edge, uint64_t number, const Bulk *name)
    cdef bytes _without(self, Bulk page, int64_t start, int64_t end, bint lazily)
    cdef int _set_root(self, bytes page) except -1
