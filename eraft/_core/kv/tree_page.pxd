"""Inline functions with which tree.pyx searches and changes one page.

`eraft._pure.kv.tree` has the format.

Pages stay encoded: they are searched from their start, and a change makes a new one. A page is
passed as a `Bulk`, so that a root needs no copy out of its row; the caller keeps those bytes alive.

Only `advance` checks an item and takes it apart. A search first skips most items by their sizes
alone. A malformed item ends its page, so no row can lead to an access outside of it.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport UINT64_MAX, uint32_t, uint64_t
from libc.string cimport memcpy

from eraft._core.kv.row_codec cimport Bulk, bulk_of, read_big_endian, write_big_endian

cdef extern from * nogil:
    uint32_t __builtin_bswap32(uint32_t number)

cdef enum:
    PAGE_HEAD = 3
    ITEM_HEAD = 4
    # The size of the value that refers to a child or to a long value.
    REFERENCE = 16
    # The size of an inner page's item without a name.
    UNNAMED = ITEM_HEAD + REFERENCE
    IS_LONG = 0x8000
    # The step of the jump search by name: about the square root of the items in a page.
    STRIDE = 6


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


cdef inline Py_ssize_t length_of(Bulk page) noexcept:
    return <Py_ssize_t>read_big_endian(page.data + 1, 2)


cdef inline void rewind(Cursor *at, Bulk page) noexcept:
    """Stand before the first item."""
    at.next = page.data + PAGE_HEAD
    at.end = page.data + page.size
    at.index = -1
    at.is_child = page.data[0] != 0


cdef inline bint advance(Cursor *at) noexcept:
    """Go to the next item. If there is none, return False, with `start` behind the last one."""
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


cdef inline Py_ssize_t name_size(const unsigned char *item) noexcept:
    return <Py_ssize_t>read_big_endian(item, 2)


cdef inline Py_ssize_t item_size(const unsigned char *item) noexcept:
    cdef uint32_t sizes = 0
    memcpy(&sizes, item, ITEM_HEAD)
    sizes = __builtin_bswap32(sizes)
    return ITEM_HEAD + <Py_ssize_t>((sizes >> 16) + (sizes & (IS_LONG - 1)))


cdef inline Py_ssize_t skip(Bulk page, Py_ssize_t offset, Py_ssize_t count) noexcept:
    """Return the offset `count` items further on; beyond the page's end if it has fewer."""
    while count:
        if offset > page.size - ITEM_HEAD:
            return page.size + 1
        offset, count = offset + item_size(page.data + offset), count - 1
    return offset


cdef inline void stand_before(Cursor *at, Bulk page, Py_ssize_t offset, Py_ssize_t index) noexcept:
    rewind(at, page)
    at.next, at.index = page.data + min(offset, page.size), index - 1


cdef inline bint seek(Cursor *at, Bulk page, Py_ssize_t index) noexcept:
    """Go to the item with an index, or else to the end; return whether there is one."""
    cdef bint is_behind = <size_t>index >= <size_t>length_of(page)
    stand_before(at, page, page.size if is_behind else skip(page, PAGE_HEAD, index), index)
    return advance(at)


cdef inline uint64_t number_of(const Cursor *at) noexcept:
    return read_big_endian(at.value.data, 8)


cdef inline uint64_t count_below(const Cursor *at) noexcept:
    return read_big_endian(at.value.data + 8, 8)


cdef inline uint64_t skip_ranks(Cursor *at, Bulk page, uint64_t rank) noexcept:
    """Stand before the item with a rank, or else the last one; return the elements before it."""
    cdef Py_ssize_t offset = PAGE_HEAD, index = 0, following
    cdef uint64_t rest = rank, below
    if page.data[0] == 0:
        index = <Py_ssize_t>min(rank, <uint64_t>max(length_of(page) - 1, 0))
        stand_before(at, page, skip(page, offset, index), index)
        return <uint64_t>index
    # The items of a list's inner page all have one size. So the CPU can compute each offset without
    # waiting for the item before it.
    cdef bint has_names = page.size != PAGE_HEAD + UNNAMED * length_of(page)
    following = max(skip(page, offset, 1), offset + UNNAMED)
    while following <= page.size - UNNAMED:
        below = read_big_endian(page.data + following - 8, 8)
        if rest < below:
            break
        rest, offset, index = rest - below, following, index + 1
        following += UNNAMED + (name_size(page.data + offset) if has_names else 0)
    stand_before(at, page, offset, index)
    return rank - rest


cdef inline uint64_t count_before(const Cursor *at, Bulk page) noexcept:
    """Return the number of elements below the children before the present one."""
    cdef Py_ssize_t offset = PAGE_HEAD + UNNAMED, end = at.start - page.data
    cdef uint64_t count = 0
    while offset <= end:
        count += read_big_endian(page.data + offset - 8, 8)
        offset += UNNAMED + name_size(page.data + offset)
    return count


cdef inline uint64_t count_of(Bulk page) noexcept:
    """Return the number of elements below a page."""
    cdef Cursor at
    cdef uint64_t count
    if page.data[0] == 0:
        return <uint64_t>length_of(page)
    count = skip_ranks(&at, page, UINT64_MAX)
    while advance(&at):
        count += count_below(&at)
    return count


cdef inline Py_ssize_t shared_size(const Bulk *one, const Bulk *other) noexcept:
    """Return the size of the common prefix."""
    cdef Py_ssize_t size = min(one.size, other.size), i = 0
    while i < size and one.data[i] == other.data[i]:
        i += 1
    return i


cdef inline Py_ssize_t compare(const Bulk *one, const Bulk *other) noexcept:
    """Return a number below, at or above 0. Names are short, so memcmp would be slower."""
    cdef Py_ssize_t size = min(one.size, other.size), i = 0
    cdef uint64_t word, other_word
    if size < 8:
        i = shared_size(one, other)
        return one.size - other.size if i == size else <int>one.data[i] - <int>other.data[i]
    while True:
        word, other_word = read_big_endian(one.data + i, 8), read_big_endian(other.data + i, 8)
        if word != other_word:
            return -1 if word < other_word else 1
        if i == size - 8:
            return one.size - other.size
        i = min(i + 8, size - 8)  # the last word overlaps the one before


cdef inline bint is_sound(Bulk page, bint ordered) noexcept:
    cdef Bulk before = Bulk(b"", 0)
    cdef Cursor at
    rewind(&at, page)
    while advance(&at):
        if at.is_child and (at.is_long or (at.index == 0 and at.name.size)):
            return False
        if (ordered or at.is_child) and compare(&at.name, &before) < 0:
            return False
        before = at.name
    return at.start == at.end and at.index == length_of(page) and (at.index or not at.is_child)


cdef inline bint is_at_most(Bulk page, Py_ssize_t offset, const Bulk *name) noexcept:
    """Return whether there is an item at an offset, with this name or a smaller one."""
    cdef Bulk found
    if offset > page.size - ITEM_HEAD:
        return False
    found = Bulk(page.data + offset + ITEM_HEAD, name_size(page.data + offset))
    return found.size <= page.size - ITEM_HEAD - offset and compare(&found, name) <= 0


cdef inline bint seek_floor(Cursor *at, Bulk page, const Bulk *name) noexcept:
    """Go to the last item that is not above a name, or else to the first; False without any.

    In an inner page, that is the child that may have the name. This is a jump search, because only
    a walk finds the offsets of items, and a step costs a fraction of a comparison.
    """
    cdef Py_ssize_t offset = PAGE_HEAD, index = 0, ahead
    while is_at_most(page, ahead := skip(page, offset, STRIDE), name):
        offset, index = ahead, index + STRIDE
    while is_at_most(page, ahead := skip(page, offset, 1), name):
        offset, index = ahead, index + 1
    stand_before(at, page, offset, index)
    return advance(at)


cdef inline bint seek_name(Cursor *at, Bulk leaf, const Bulk *name, bint unordered) noexcept:
    """Go to where a name is or would be in a leaf; return whether it is there."""
    cdef Py_ssize_t order
    if unordered:
        rewind(at, leaf)
        while advance(at):
            if at.name.size == name.size and compare(&at.name, name) == 0:
                return True
        return False
    order = compare(&at.name, name) if seek_floor(at, leaf, name) else 1
    if order < 0:
        advance(at)
    return order == 0


cdef inline bint seek_rank(Cursor *at, Bulk page, uint64_t *rank) noexcept:
    """Go to the child with a rank, or else to the last; make `rank` relative to that child."""
    rank[0] -= skip_ranks(at, page, rank[0])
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
    Bulk page, const unsigned char *start, const unsigned char *end, Py_ssize_t size,
    Py_ssize_t growth, const unsigned char *items=NULL,
):
    """Return a copy of a page in which `size` bytes replace those from `start` to `end`.

    The page's count of items changes by `growth`. The new bytes come from `items`; if that is NULL,
    the caller has to write them.
    """
    cdef Py_ssize_t head = start - page.data
    cdef Py_ssize_t tail = page.data + page.size - end
    cdef bytes made = PyBytes_FromStringAndSize(NULL, head + size + tail)
    memcpy(data_of(made), page.data, <size_t>head)
    write_big_endian(data_of(made) + 1, <uint64_t>(length_of(page) + growth), 2)
    if items != NULL:
        memcpy(data_of(made) + head, items, <size_t>size)
    memcpy(data_of(made) + head + size, end, <size_t>tail)
    return made


cdef inline bytes first_unnamed(bytes page):
    """Return an inner page whose first child has no name."""
    cdef Cursor at
    cdef bytes made
    if not seek(&at, bulk_of(page), 0) or at.name.size == 0:
        return page
    made = spliced(bulk_of(page), at.name.data, at.value.data, 0, 0)
    write_big_endian(data_of(made) + PAGE_HEAD, 0, 2)
    return made


cdef inline bint is_empty(Bulk page) noexcept:
    return page.size == PAGE_HEAD
