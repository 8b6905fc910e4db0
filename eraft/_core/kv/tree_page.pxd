"""Inline functions on one page of a tree; `eraft._pure.kv.tree` has the format.

Pages stay bytes: they are searched from their start, and a change makes a new one. A malformed item
ends its page, so no row can lead to an access outside of it.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport UINT64_MAX, uint64_t
from libc.string cimport memcpy

from eraft._core.kv.row_codec cimport Bulk, read_big_endian, write_big_endian

cdef enum:
    PAGE_HEAD = 3
    ITEM_HEAD = 4
    # The size of the value that refers to a child or to a long value.
    REFERENCE = 16
    # The size of an inner page's item without a name.
    UNNAMED = ITEM_HEAD + REFERENCE
    IS_LONG = 0x8000


cdef struct Cursor:
    # An item of a page: where it begins and ends, and where the page ends.
    const unsigned char *start
    const unsigned char *next
    const unsigned char *end
    Py_ssize_t index
    Bulk name
    Bulk value
    bint is_long
    bint is_child


cdef inline unsigned char *data_of(bytes page) noexcept:
    return <unsigned char *>PyBytes_AS_STRING(page)


cdef inline Py_ssize_t length_of(bytes page) noexcept:
    return <Py_ssize_t>read_big_endian(data_of(page) + 1, 2)


cdef inline void rewind(Cursor *at, bytes page) noexcept:
    """Stand before the first item."""
    at.next = data_of(page) + PAGE_HEAD
    at.end = data_of(page) + PyBytes_GET_SIZE(page)
    at.index = -1
    at.is_child = data_of(page)[0] != 0


cdef inline bint advance(Cursor *at) noexcept:
    """Go to the next item. Behind the last one return False, and stand at the empty rest."""
    cdef const unsigned char *start = at.next
    cdef Py_ssize_t size
    at.start = start
    at.index += 1
    if at.end - start < ITEM_HEAD:
        return False
    size = <Py_ssize_t>read_big_endian(start + 2, 2)
    at.is_long = size >= IS_LONG
    at.name.size, at.value.size = <Py_ssize_t>read_big_endian(start, 2), size & (IS_LONG - 1)
    if at.end - start - ITEM_HEAD < at.name.size + at.value.size or (
        (at.is_child or at.is_long) and at.value.size != REFERENCE
    ):
        return False
    at.name.data = start + ITEM_HEAD
    at.value.data = at.name.data + at.name.size
    at.next = at.value.data + at.value.size
    return True


cdef inline bint seek(Cursor *at, bytes page, Py_ssize_t index) noexcept:
    """Go to the item with an index; return whether there is one."""
    rewind(at, page)
    while advance(at):
        if at.index == index:
            return True
    return False


cdef inline uint64_t number_of(const Cursor *at) noexcept:
    return read_big_endian(at.value.data, 8)


cdef inline uint64_t count_below(const Cursor *at) noexcept:
    return read_big_endian(at.value.data + 8, 8)


cdef inline uint64_t skip_unnamed(Cursor *at, bytes page, uint64_t rank) noexcept:
    """Begin an inner page of a list behind its children before a rank; return their elements.

    The items of such a page have one size, so no step has to wait for the one before. The last
    child is never skipped, nor is any item of another page.
    """
    cdef Py_ssize_t last = length_of(page) - 1, index = 0
    cdef const unsigned char *counts = data_of(page) + PAGE_HEAD + UNNAMED - 8
    cdef uint64_t skipped = 0, below
    rewind(at, page)
    if at.is_child and PyBytes_GET_SIZE(page) == PAGE_HEAD + UNNAMED * (last + 1):
        while index < last:
            below = read_big_endian(counts + UNNAMED * index, 8)
            if rank - skipped < below:
                break
            skipped += below
            index += 1
        at.next += UNNAMED * index
        at.index += index
    return skipped


cdef inline uint64_t count_of(bytes page) noexcept:
    """Return the number of elements below a page."""
    cdef Cursor at
    cdef uint64_t count
    if data_of(page)[0] == 0:
        return <uint64_t>length_of(page)
    count = skip_unnamed(&at, page, UINT64_MAX)
    while advance(&at):
        count += count_below(&at)
    return count


cdef inline Py_ssize_t shared_size(const Bulk *one, const Bulk *other) noexcept:
    """Return the size of the common prefix. Most names differ early, so memcmp would be slower."""
    cdef Py_ssize_t size = min(one.size, other.size), i = 0
    while i < size and one.data[i] == other.data[i]:
        i += 1
    return i


cdef inline bint precedes(const Bulk *one, const Bulk *other) noexcept:
    cdef Py_ssize_t i = shared_size(one, other)
    return i < other.size and (i == one.size or one.data[i] < other.data[i])


cdef inline bint equals(const Bulk *one, const Bulk *other) noexcept:
    return one.size == other.size and shared_size(one, other) == one.size


cdef inline bint is_sound(bytes page, bint ordered) noexcept:
    cdef Bulk before = Bulk(b"", 0)
    cdef Cursor at
    rewind(&at, page)
    while advance(&at):
        if at.is_child and (at.is_long or (at.index == 0 and at.name.size)):
            return False
        if (ordered or at.is_child) and precedes(&at.name, &before):
            return False
        before = at.name
    return at.start == at.end and at.index == length_of(page) and (at.index or not at.is_child)


cdef inline bint seek_name(Cursor *at, bytes leaf, const Bulk *name, bint unordered) noexcept:
    """Go to where a name is or would be in a leaf; return whether it is there."""
    rewind(at, leaf)
    while advance(at):
        if equals(&at.name, name) if unordered else not precedes(&at.name, name):
            return unordered or equals(&at.name, name)
    return False


cdef inline bint seek_child(Cursor *at, bytes page, const Bulk *name, uint64_t *before) noexcept:
    """Go to the child that may have a name, and add the elements before it; False without any."""
    cdef const unsigned char *start = data_of(page) + PAGE_HEAD
    cdef uint64_t below = 0
    rewind(at, page)
    while advance(at) and (at.index == 0 or not precedes(name, &at.name)):
        before[0] += below
        start, below = at.start, count_below(at)
    at.next, at.index = start, at.index - 2
    return advance(at)


cdef inline bint seek_rank(Cursor *at, bytes page, uint64_t *rank) noexcept:
    """Go to the child with a rank, or else to the last; the rank becomes that in the child."""
    rank[0] -= skip_unnamed(at, page, rank[0])
    while advance(at):
        if rank[0] < count_below(at) or at.next == at.end:
            return True
        rank[0] -= count_below(at)
    return False


cdef inline unsigned char *write_item(
    unsigned char *pos, const Bulk *name, const Bulk *value, int flag
) noexcept:
    write_big_endian(pos, <uint64_t>name.size, 2)
    write_big_endian(pos + 2, <uint64_t>(value.size | flag), 2)
    memcpy(pos + ITEM_HEAD, name.data, <size_t>name.size)
    memcpy(pos + ITEM_HEAD + name.size, value.data, <size_t>value.size)
    return pos + ITEM_HEAD + name.size + value.size


cdef inline unsigned char *write_child(
    unsigned char *pos, const Bulk *name, uint64_t number, uint64_t below
) noexcept:
    cdef unsigned char[REFERENCE] reference
    cdef Bulk value = Bulk(&reference[0], REFERENCE)
    write_big_endian(reference, number, 8)
    write_big_endian(reference + 8, below, 8)
    return write_item(pos, name, &value, 0)


cdef inline bytes spliced(
    bytes page, const unsigned char *start, const unsigned char *end, Py_ssize_t size,
    Py_ssize_t growth, const unsigned char *items=NULL,
):
    """Return a page with `size` bytes in place of some items, and `growth` items more.

    Without `items` the caller has to write those bytes.
    """
    cdef Py_ssize_t head = start - data_of(page)
    cdef Py_ssize_t tail = data_of(page) + PyBytes_GET_SIZE(page) - end
    cdef bytes made = PyBytes_FromStringAndSize(NULL, head + size + tail)
    memcpy(data_of(made), data_of(page), <size_t>head)
    write_big_endian(data_of(made) + 1, <uint64_t>(length_of(page) + growth), 2)
    if items != NULL:
        memcpy(data_of(made) + head, items, <size_t>size)
    memcpy(data_of(made) + head + size, end, <size_t>tail)
    return made


cdef inline bytes first_unnamed(bytes page):
    """Return an inner page whose first child has no name."""
    cdef Cursor at
    cdef bytes made
    if not seek(&at, page, 0) or at.name.size == 0:
        return page
    made = spliced(page, at.name.data, at.value.data, 0, 0)
    write_big_endian(data_of(made) + PAGE_HEAD, 0, 2)
    return made


cdef inline bint is_empty(bytes page) noexcept:
    return PyBytes_GET_SIZE(page) == PAGE_HEAD
