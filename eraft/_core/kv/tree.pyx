"""The B-trees that store all collections, with their pages as rows.

Compiled handlers get a `Tree` from `Key.open`, and the types in `eraft.shardkv.types` make their
own. `Pages` buffers the rows that one command changes, so a command that gives up leaves no trace.
Unlike the twin, this code searches and splices pages in their encoded form (tree_page.pxd), without
an object for each item.

The twin `eraft._pure.kv.tree` documents the interface and the format. Both must write the same
bytes, because the digest covers them.
"""

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.dict cimport PyDict_GetItemWithError
from cpython.ref cimport Py_INCREF, Py_XDECREF, PyObject
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy, memmove

# `limits.NAME` is a C variable if constants.pxd declares it. Other names come from `eraft.limits`.
cimport eraft._core.constants as limits
from eraft._core.kv.row_cache cimport cached_row
from eraft._core.kv.row_codec cimport Bulk, bulk_of, read_big_endian, text_of, write_big_endian
from eraft._core.kv.tree_page cimport (
    IS_LONG, ITEM_HEAD, PAGE_HEAD, REFERENCE, UNNAMED, advance, compare, count_before, count_below,
    count_of, data_of, first_unnamed, is_empty, is_sound, length_of, number_of, rewind, seek,
    seek_floor, seek_name, seek_rank, shared_size, skip_ranks, spliced, write_child, write_item,
)
from eraft._core.wire.checksum_h cimport eraft_checksum_init, eraft_crc32

from eraft import limits
from eraft._pure.kv import tree as twin
from eraft._pure.kv.tree import (
    CHILD, LONG, LONG_MARK, DamagedTree, Item, decode_page, decode_root, encode_page, encode_root,
)

__all__ = [
    "CHILD", "LONG", "LONG_MARK", "DamagedTree", "Item", "decode_page", "decode_root",
    "encode_page", "encode_root",
]
"""Names of the twin that this module offers beside its own."""

cdef enum:
    ROOT_HEAD = 5
    # A row key begins with generation, kind and bucket: the offset of the kind, and the size of all
    # three.
    KIND_AT = 4
    PREFIX = 7
    PAGE_KIND = 4
    GARBAGE_KIND = 12
    # The values of `edge`: which item of the whole tree has changed. That decides where to split.
    FIRST = -1
    NEITHER = 0
    LAST = 1
    LONG_ROW = 255  # the first byte of the row of a long value
    ELEMENTS_PER_MEASURED_PAGE = 4
    # So many names of `remove_all` take as long as one element that the interpreter changes.
    NAMES_PER_ELEMENT = 4
    RECENT_KEYS = 256

eraft_checksum_init()

cdef object _unknown = object()
cdef bytes _empty_page = bytes(PAGE_HEAD)
# Recently used row keys of pages. A queue's commands visit the same pages, and Python does not hash
# a reused key again.
cdef list _recent_keys = [bytes(PREFIX + 8)] * RECENT_KEYS
# A compiled handler reads a value above `_small_bytes` only if the command's total work stays
# within `_handled_bytes`.
cdef Py_ssize_t _small_bytes = limits.CACHED_ROW_BYTES
cdef Py_ssize_t _handled_bytes = limits.LARGE_READ_BYTES
cdef Bulk _no_name = Bulk(b"", 0)


def count_elements(bytes page not None):
    if len(page) < PAGE_HEAD:
        raise DamagedTree(f"a page of {len(page)} bytes")
    return count_of(bulk_of(page))


def check_page(bytes page not None, *, bint ordered=True):
    if not (PAGE_HEAD <= len(page) <= limits.CACHED_ROW_BYTES and is_sound(bulk_of(page), ordered)):
        twin.check_page(page, ordered=ordered)  # for the text of the error


@cython.final
cdef class Pages:
    def __init__(self, rows, bytes row_key not None, on_work):
        """Compiled handlers pass None as `on_work`. Then only bytes count as work, not elements."""
        self.damaged = DamagedTree
        self._rows = rows
        self._unwritten, self._cached = rows.in_memory
        self._on_work = on_work
        self._page_bytes = limits.PAGE_BYTES
        self._item_bytes = limits.ITEM_BYTES
        self.name_bytes = limits.ITEM_NAME_BYTES
        self._removed_at_once = limits.REMOVED_AT_ONCE
        if on_work is not None:
            self._element_bytes = limits.ELEMENT_WORK_BYTES
            self._told_bytes = limits.TREE_WORK_BYTES
        self.begin(row_key)

    def __dealloc__(self):
        self.clear()

    def limit(self, uint64_t max_count, refuse):
        self._max_count = max_count
        self._refuse = refuse

    cdef int begin(self, bytes row_key) except -1:
        """Forget all changes, and begin the next command in the bucket of a key."""
        if PyBytes_GET_SIZE(row_key) < PREFIX:
            raise ValueError(f"{row_key!r} is not the key of a DATA row")
        memcpy(self._prefix, data_of(row_key), PREFIX)
        self.clear()
        self.first_number = self.next_number = self.count = 0
        self.work_bytes = 0
        self.has_garbage = self.fetched = False
        return 0

    cdef void clear(self) noexcept:
        """Forget the changed rows."""
        while self.buffered:
            self.buffered -= 1
            Py_XDECREF(self.buffer[self.buffered].row)
        self.overflow = None

    cdef Py_ssize_t count_changes(self) except -1:
        return self.buffered + (0 if self.overflow is None else len(self.overflow))

    cdef bytes key_of(self, uint64_t number, unsigned char kind=PAGE_KIND):
        cdef unsigned char[PREFIX + 8] wanted
        cdef bytes key = <bytes>_recent_keys[number % RECENT_KEYS]
        memcpy(wanted, self._prefix, PREFIX)
        wanted[KIND_AT] = kind
        write_big_endian(wanted + PREFIX, number, 8)
        if memcmp(data_of(key), wanted, sizeof(wanted)):
            key = _recent_keys[number % RECENT_KEYS] = (<const char *>wanted)[:sizeof(wanted)]
        return key

    cdef inline int _find(self, uint64_t number) noexcept:
        """Return where a number is or would be in the buffer."""
        cdef int at = 0
        while at < self.buffered and self.buffer[at].number < number:
            at += 1
        return at

    cdef object _get(self, uint64_t number):
        cdef PyObject *found = NULL
        cdef int at = self._find(number)
        if at < self.buffered and self.buffer[at].number == number:
            return <object>self.buffer[at].row
        key = self.key_of(number)
        if self.overflow is not None:
            found = PyDict_GetItemWithError(self.overflow, key)
        if found == NULL:
            found = PyDict_GetItemWithError(self._unwritten, key)
        row = cached_row(self._cached, key, _unknown) if found == NULL else <object>found
        if row is _unknown:
            self.fetched = True
            return self._rows.get(key)
        return row

    cdef bint _set(self, uint64_t number, bytes row) except -1:
        """Change a PAGE row; return whether that is its first change."""
        cdef int at = self._find(number)
        cdef bint is_first = at == self.buffered or self.buffer[at].number != number
        if not is_first:
            Py_XDECREF(self.buffer[at].row)
        elif self.buffered == BUFFERED_ROWS:
            return self._set_overflow(self.key_of(number), row)
        else:
            memmove(self.buffer + at + 1, self.buffer + at, (self.buffered - at) * sizeof(Buffered))
            self.buffered += 1
        Py_INCREF(row)
        self.buffer[at] = Buffered(number, <PyObject *>row)
        return is_first

    cdef bint _set_overflow(self, bytes key, bytes row) except -1:
        cdef Py_ssize_t count = self.count_changes()
        if self.overflow is None:
            self.overflow = {}
        self.overflow[key] = row
        return self.count_changes() > count

    cpdef bytes read(self, uint64_t number):
        cdef bytes row = self._get(number)
        if not row:
            raise self.damaged(f"page {number} is missing")
        self.add_work(PyBytes_GET_SIZE(row))
        return row

    cpdef uint64_t add(self, bytes row) except 0:
        cdef uint64_t number = self._allocate()
        self.write(number, row)
        return number

    cpdef int write(self, uint64_t number, bytes row) except -1:
        if self._set(number, row) and self._refuse is not None:
            if not row or data_of(row)[0] != LONG_ROW:
                self.count += 1
            if self.count > self._max_count:
                self._refuse()
        return 0

    cpdef int discard(self, bytes page) except -1:
        cdef Cursor at
        cdef int deleted = 0
        if len(page) < PAGE_HEAD:
            raise self.damaged(f"a page of {len(page)} bytes")
        if data_of(page)[0]:
            self.has_garbage = True
            self._set_overflow(self.key_of(self._allocate(), GARBAGE_KIND), page)
            return 0
        rewind(&at, bulk_of(page))
        while advance(&at):
            if at.is_long:
                self.write(number_of(&at), None)
                deleted += 1
        return deleted

    cpdef inline int add_work(self, Py_ssize_t work_bytes) except -1:
        self.work_bytes += work_bytes
        if self._on_work is not None and self.work_bytes > self._told_bytes:
            self._tell_work()
        return 0

    cdef int _tell_work(self) except -1:
        work_bytes, self.work_bytes = self.work_bytes, 0
        self._on_work(work_bytes)
        return 0

    cpdef dict take_changes(self):
        self.write_counter()
        cdef dict changed = self.overflow or {}
        for it in self.buffer[:self.buffered]:
            changed[self.key_of(it.number)] = <object>it.row
        self.clear()
        return changed

    cdef int write_counter(self) except -1:
        """Add the bucket's page counter to the changes, if the command has allocated pages."""
        cdef bytes counter
        if self.next_number:
            counter = PyBytes_FromStringAndSize(NULL, 8)
            write_big_endian(data_of(counter), self.next_number, 8)
            self._set(0, counter)
        return 0

    cdef uint64_t _allocate(self) except 0:
        """Return a new page number. The bucket's row 0 has the next one, and the first is 1."""
        cdef bytes counter
        if self.next_number == 0:
            counter = self._get(0)
            self.first_number = read_big_endian(data_of(counter), 8) if (
                counter is not None and PyBytes_GET_SIZE(counter) == 8
            ) else 1
            self.next_number = self.first_number
        self.next_number += 1
        return self.next_number - 1


@cython.final
@cython.freelist(4)
cdef class Tree:
    def __init__(self, Pages pages not None, bytes root not None = b"", bint unordered=False):
        cdef Bulk given = bulk_of(root)
        self.load(pages, root, &given, unordered)

    cdef int load(self, Pages pages, bytes row, const Bulk *root, bint unordered) except -1:
        """Load the tree from `root`, which points into `row`. An empty root is an empty tree."""
        cdef Py_ssize_t page_at
        self._pages = pages
        self._unordered = unordered
        self.state = b""
        self.page = bulk_of(_empty_page)
        if root.size == 0:
            return 0
        page_at = ROOT_HEAD + root.data[ROOT_HEAD - 1] if root.size >= ROOT_HEAD else root.size
        if root.size < page_at + PAGE_HEAD:
            raise pages.damaged(f"a root of {root.size} bytes")
        self.largest_bytes = <uint32_t>read_big_endian(root.data, 4)
        if page_at > ROOT_HEAD:
            self.state = (<const char *>root.data)[ROOT_HEAD:page_at]
        self._holder = row
        self.page = Bulk(root.data + page_at, root.size - page_at)
        return 0

    # The root

    def __len__(self):
        cdef Py_ssize_t count = <Py_ssize_t>self.count()
        if count < 0:
            raise DamagedTree("the counts of a root overflow")
        return count

    cdef uint64_t count(self) noexcept:
        if self._count == 0:
            self._count = count_of(self.page)
        return self._count

    @property
    def height(self):
        return self.page.data[0]

    @property
    def paged(self):
        return self.is_paged()

    cdef bint is_paged(self) noexcept:
        cdef Cursor at
        rewind(&at, self.page)
        # A root that is a leaf has other rows only for long values. With `largest_bytes` at 0 it
        # has none of those, which saves the search.
        while not at.is_child and self.largest_bytes and advance(&at):
            if at.is_long:
                return True
        return at.is_child

    def encode(self):
        return self.encoded(0)

    cdef bytes encoded(self, Py_ssize_t gap_bytes):
        """Return the root behind a gap, in which the caller writes the header of its row."""
        cdef Py_ssize_t state_size = len(self.state)
        cdef Py_ssize_t page_size = self.page.size
        cdef bytes root
        cdef unsigned char *pos
        if state_size > 255:
            raise ValueError(f"a state of {state_size} bytes")
        root = PyBytes_FromStringAndSize(NULL, gap_bytes + ROOT_HEAD + state_size + page_size)
        pos = data_of(root) + gap_bytes
        write_big_endian(pos, self.largest_bytes if self.is_paged() else 0, 4)
        pos[ROOT_HEAD - 1] = <unsigned char>state_size
        memcpy(pos + ROOT_HEAD, data_of(self.state), <size_t>state_size)
        memcpy(pos + ROOT_HEAD + state_size, self.page.data, <size_t>page_size)
        return root

    cdef int _set_root(self, bytes page) except -1:
        """Make a page the root. While the root has only one child, that child replaces it."""
        cdef Cursor at
        cdef uint64_t number
        while data_of(page)[0] and length_of(bulk_of(page)) == 1 and seek(&at, bulk_of(page), 0):
            number = number_of(&at)
            page = self._child(&at, data_of(page)[0])
            self._pages.write(number, None)
        self._holder = _empty_page if is_empty(bulk_of(page)) else page
        self.page = bulk_of(self._holder)
        self._count = 0
        self.changed = True
        return 0

    # Reading

    cdef inline bytes _child(self, const Cursor *at, int height):
        """Read the child to which the item `at` refers. `height` is that of the parent."""
        cdef bytes page = self._pages.read(number_of(at))
        if PyBytes_GET_SIZE(page) < PAGE_HEAD or data_of(page)[0] != height - 1:
            raise self._pages.damaged(f"page {number_of(at)} has not the height {height - 1}")
        return page

    def measure(self):
        return self._largest_below(self.page)

    cdef int64_t _largest_below(self, Bulk page) except -1:
        cdef Cursor at
        cdef int64_t found = 0
        self._pages.add_work(self._pages._element_bytes * ELEMENTS_PER_MEASURED_PAGE)
        rewind(&at, page)
        while advance(&at):
            if at.is_child:
                child = self._child(&at, page.data[0])
                found = max(found, self._largest_below(bulk_of(child)))
                # `largest_bytes` is an upper bound, so no later child can have a larger value.
                if found == self.largest_bytes:
                    break
            elif at.is_long:
                found = max(found, <int64_t>read_big_endian(at.value.data + 8, 4))
        return found

    cdef bytes _value(self, const Cursor *at):
        cdef Py_ssize_t size_bytes
        if at.is_long:
            size_bytes = <Py_ssize_t>read_big_endian(at.value.data + 8, 4)
            if size_bytes > _small_bytes and self._pages.damaged is not DamagedTree and (
                self._pages.work_bytes + size_bytes > _handled_bytes
            ):  # in a compiled handler, `damaged` is SlowPath
                raise self._pages.damaged
            return self._pages.read(number_of(at))[1:]
        return PyBytes_FromStringAndSize(<const char *>at.value.data, at.value.size)

    def get(self, bytes name not None):
        cdef Bulk given = bulk_of(name)
        return self.lookup(&given)

    cdef bytes lookup(self, const Bulk *name):
        cdef Bulk leaf
        cdef bytes holder = _leaf_named(self, name, &leaf, NULL)
        cdef Cursor at
        if seek_name(&at, leaf, name, self._unordered and holder is self._holder):
            return self._value(&at)
        return None

    def rank_of(self, bytes name not None):
        cdef Bulk given = bulk_of(name)
        return self.rank_below(&given)

    cdef uint64_t rank_below(self, const Bulk *name) except? 0:
        cdef uint64_t before = 0
        cdef Bulk leaf
        # `_holder` only keeps the bytes alive that `leaf` points into.
        cdef bytes _holder = _leaf_named(self, name, &leaf, &before)
        cdef Cursor at
        seek_name(&at, leaf, name, False)
        return before + <uint64_t>at.index

    cdef bytes _leaf_of(self, int64_t rank, Bulk *leaf, Py_ssize_t *index):
        """Set `leaf` and `index` to the item with a rank.

        Return the object that `leaf` points into, which the caller has to keep alive.
        """
        cdef bytes holder = self._holder
        cdef Bulk page = self.page
        cdef uint64_t rest = <uint64_t>rank
        cdef Cursor at
        if rank < 0 or rest >= self.count():
            raise IndexError(f"rank {rank} of {self.count()}")
        self._pages.add_work(self._pages._element_bytes)
        while page.data[0] and seek_rank(&at, page, &rest):
            holder = self._child(&at, page.data[0])
            page = bulk_of(holder)
        if page.data[0] or rest >= <uint64_t>length_of(page):
            raise self._pages.damaged("a page has fewer items than its parent says")
        leaf[0] = page
        index[0] = <Py_ssize_t>rest
        return holder

    cpdef list items(
        self, int64_t rank, int64_t count, bint backwards=False, bint long_values=True
    ):
        cdef Py_ssize_t index = 0
        cdef Py_ssize_t size_bytes = 0
        cdef Py_ssize_t limit_bytes = limits.ROWS_FETCHED_BYTES
        cdef Bulk leaf
        cdef bytes _holder = self._leaf_of(rank, &leaf, &index)
        cdef bytes value
        cdef list found = []
        cdef Cursor at
        cdef bint exists = seek(&at, leaf, index)
        if not exists:
            raise self._pages.damaged("a page has fewer items than it says")
        while exists and len(found) < count and size_bytes < limit_bytes:
            value = self._value(&at) if long_values or not at.is_long else b""
            found.append(((<const char *>at.name.data)[:at.name.size], value))
            size_bytes += PyBytes_GET_SIZE(value)
            exists = at.index and seek(&at, leaf, at.index - 1) if backwards else advance(&at)
        self._pages.add_work(len(found) * self._pages._element_bytes)
        return found

    def find(self, bytes value not None, int64_t rank, int64_t count, bint backwards=False):
        cdef Bulk wanted = bulk_of(value)
        # The reference to a long value ends with its size and CRC-32, so most need not be read.
        cdef uint64_t signature = (
            <uint64_t>wanted.size << 32 | eraft_crc32(0, wanted.data, <size_t>wanted.size)
        )
        cdef Py_ssize_t index = 0
        cdef Py_ssize_t first, last, found
        cdef Bulk leaf
        cdef Cursor at
        while count > 0:
            _holder = self._leaf_of(rank, &leaf, &index)
            first = max(index - count + 1, 0) if backwards else index
            last = index if backwards else index + min(count, length_of(leaf) - index) - 1
            found = -1
            rewind(&at, leaf)
            while advance(&at) and at.index <= last and (backwards or found < 0):
                if at.index >= first and (
                    count_below(&at) == signature and self._value(&at) == value if at.is_long
                    else at.value.size == wanted.size
                    and memcmp(at.value.data, wanted.data, <size_t>wanted.size) == 0
                ):
                    found = at.index
            if found >= 0:
                return rank + found - index
            count -= last - first + 1
            rank += first - last - 1 if backwards else last - first + 1
        return -1

    # Writing one item

    def put(self, bytes name not None, bytes value not None):
        cdef Bulk given_name = bulk_of(name)
        cdef Bulk given_value = bulk_of(value)
        return self.change(&given_name, &given_value) != 0

    def remove(self, bytes name not None):
        cdef Bulk given = bulk_of(name)
        return self.change(&given, NULL) != 0

    def insert_at(self, int64_t rank, bytes value not None):
        cdef Bulk given = bulk_of(value)
        self.change_at(rank, &given, False)

    def replace_at(self, int64_t rank, bytes value not None):
        cdef Bulk given = bulk_of(value)
        self.change_at(rank, &given, True)

    cdef int change(self, const Bulk *name, const Bulk *value) except -2:
        """Set a name, or remove it if `value` is NULL; return the change of the item count."""
        cdef Change change = Change(name, 0, True, value, False, 0, NEITHER, False)
        if name.size >= IS_LONG:
            raise ValueError(f"a name of {name.size} bytes")
        self._apply(&change)
        return change.growth

    cdef bint add(self, const Bulk *name, const Bulk *value) except -1:
        """Put a short name unless it is there; return whether it is new."""
        cdef Change change = Change(name, 0, False, value, False, 0, NEITHER, False)
        self._apply(&change)
        return change.growth

    cdef int change_at(self, int64_t rank, const Bulk *value, bint replaces) except -1:
        cdef Change change = Change(NULL, <uint64_t>rank, replaces, value, False, 0, NEITHER, False)
        if rank < 0 or <uint64_t>rank + replaces > self.count():
            raise IndexError(f"rank {rank} of {self.count() + 1 - replaces}")
        return self._apply(&change)

    cdef bytes take(self, const Bulk *name, uint64_t rank=0):
        """Remove an item, by rank if `name` is NULL; return its value, None if it is missing."""
        cdef Change change = Change(name, rank, True, NULL, False, 0, NEITHER, True)
        self._taken = None
        self._apply(&change)
        return self._taken

    cdef int _apply(self, Change *change) except -1:
        cdef bytes page
        self._pages.add_work(self._pages._element_bytes)
        page = self._changed(self.page, change, True, True)
        if page is None:
            self.changed |= change.is_done
            return 0
        if change.value != NULL and self._is_too_large(page):
            # Only a root leaf may be unordered, so it is sorted before its first split.
            if self._unordered and data_of(page)[0] == 0:
                page = encode_page(0, sorted(decode_page(page)[1]))
                change.edge = NEITHER
            page = _split_root(self, page, change.edge)
        if change.growth > 0:
            self.added += 1
        elif change.growth < 0:
            self.removed += 1
        return self._set_root(page)

    cdef bytes _changed(self, Bulk page, Change *change, bint is_first, bint is_last):
        """Return a page after a change, which may leave it empty or too large.

        Return None if the page stays as it is, even if one below it has changed.
        """
        cdef int height = page.data[0]
        cdef bytes old, child, made
        cdef Cursor at
        if height == 0:
            return self._changed_leaf(page, change, is_first, is_last)
        if not (
            seek_rank(&at, page, &change.rank) if change.name == NULL
            else seek_floor(&at, page, change.name)
        ):
            raise self._pages.damaged("an inner page has no children")
        old = self._child(&at, height)
        child = self._changed(
            bulk_of(old), change, is_first and at.index == 0, is_last and at.next == at.end
        )
        if child is None:
            return None
        if is_empty(bulk_of(child)):
            self._pages.write(number_of(&at), None)
            return first_unnamed(spliced(page, at.start, at.next, 0, -1))
        if change.value != NULL and self._is_too_large(child):
            made = self._split(bulk_of(child), change.edge, number_of(&at), &at.name)
            return spliced(page, at.start, at.next, PyBytes_GET_SIZE(made), 1, data_of(made))
        self._pages.write(number_of(&at), child)
        if change.growth == 0:
            return None
        return _recounted(page, &at, count_below(&at) + <uint64_t>change.growth)

    cdef bytes _changed_leaf(self, Bulk page, Change *change, bint is_first, bint is_last):
        """Return a leaf after a change, or None if it stays as it is.

        `is_first` and `is_last` say whether the leaf is at that end of the whole tree.
        """
        cdef Pages pages = self._pages
        cdef const Bulk *name = change.name
        cdef const unsigned char *end
        cdef unsigned char[REFERENCE] reference
        cdef uint64_t number
        cdef Bulk value
        cdef bint found, is_long
        cdef bytes made
        cdef Cursor at
        if name == NULL:
            name = &_no_name
            found = seek(&at, page, <Py_ssize_t>change.rank) and change.replaces
        else:
            found = seek_name(&at, page, name, self._unordered and page.data == self.page.data)
            if found and not change.replaces:
                return None
        # The change replaces the bytes from `at.start` to `end`, which are none for a new item.
        end = at.next if found else at.start
        # An old long value has a row with this number, which is reused or deleted below.
        number = number_of(&at) if found and at.is_long else 0
        change.growth = (change.value != NULL) - found
        change.is_done = found or change.value != NULL
        if found and change.takes:
            self._taken = self._value(&at)
        if change.value == NULL:
            if number:
                pages.write(number, None)
            return spliced(page, at.start, end, 0, -1) if found else None
        change.edge = (
            LAST if is_last and end == at.end else FIRST if is_first and at.index == 0 else NEITHER
        )
        value = change.value[0]
        is_long = value.size > 0 and ITEM_HEAD + name.size + value.size > pages._item_bytes
        if is_long:
            self._write_long(&value, number, reference)
            value = Bulk(&reference[0], REFERENCE)
        elif number:
            pages.write(number, None)
        made = spliced(page, at.start, end, ITEM_HEAD + name.size + value.size, change.growth)
        write_item(data_of(made) + (at.start - page.data), name, &value, IS_LONG * is_long)
        return made

    cdef int _write_long(self, const Bulk *value, uint64_t number, unsigned char *out) except -1:
        """Write the row of a long value, a new one for number 0; `out` gets the reference."""
        cdef bytes row = PyBytes_FromStringAndSize(NULL, 1 + value.size)
        data_of(row)[0] = LONG_ROW
        memcpy(data_of(row) + 1, value.data, <size_t>value.size)
        number = number or self._pages._allocate()
        self._pages.write(number, row)
        self.largest_bytes = max(self.largest_bytes, <uint32_t>value.size)
        write_big_endian(out, number, 8)
        write_big_endian(out + 8, <uint64_t>value.size, 4)
        write_big_endian(out + 12, eraft_crc32(0, value.data, <size_t>value.size), 4)
        return 0

    cdef bint _is_too_large(self, bytes page) noexcept:
        """Return whether a page has to be split: it is above the size, and has enough items."""
        return PyBytes_GET_SIZE(page) > self._pages._page_bytes and (
            length_of(bulk_of(page)) >= (3 if data_of(page)[0] else 2)
        )

    cdef bytes _split(self, Bulk page, int edge, uint64_t number, const Bulk *name):
        """Split a page and write both parts; return the two encoded items for its parent.

        The first part keeps the page's `number` and `name`. A root has the number 0, and gets a new
        one.
        """
        cdef bytes first, second, children
        cdef Bulk before = _no_name
        cdef Bulk separator
        cdef unsigned char *pos
        cdef Cursor at
        rewind(&at, page)
        while True:
            if not advance(&at):
                raise self._pages.damaged("a page has fewer items than it says")
            if at.index and (
                # Split behind the first item, before the last one, or in the middle, as `edge`
                # says.
                edge == FIRST or at.next == at.end
                or (edge == NEITHER and 2 * (at.start - page.data) >= page.size)
            ):
                break
            before = at.name
        separator = at.name
        first = spliced(page, at.start, at.end, 0, at.index - length_of(page))
        second = spliced(page, page.data + PAGE_HEAD, at.start, 0, -at.index)
        if at.is_child:
            second = first_unnamed(second)
        else:
            # The shortest prefix that sorts above the name before it suffices for the parent.
            separator.size = min(shared_size(&before, &separator) + 1, separator.size)
        number = number or self._pages._allocate()
        self._pages.write(number, first)
        children = PyBytes_FromStringAndSize(NULL, 2 * UNNAMED + name.size + separator.size)
        pos = write_child(data_of(children), name, number, count_of(bulk_of(first)))
        write_child(pos, &separator, self._pages.add(second), count_of(bulk_of(second)))
        return children

    # Appending items

    def extend(self, items):
        cdef bytes old, page
        rest = iter(items)
        while True:
            old = text_of(&self.page)
            page = _extended(self, old, rest)
            if page is old:
                return
            self._set_root(_split_root(self, page, LAST) if self._is_too_large(page) else page)

    # Removing many names

    def remove_all(self, names):
        cdef _Removal removal = _Removal(names)
        cdef bytes page = _without_names(self, self.page, removal, len(removal.names))
        if page is not None:
            self._set_root(page)
            self.removed += len(removal.items)
        return removal.items

    # Removing ranks

    cpdef remove_ranks(self, int64_t rank, int64_t count):
        cdef bint lazily = <uint64_t>count > self._pages._removed_at_once
        if rank < 0 or count < 0 or <uint64_t>rank + <uint64_t>count > self.count():
            raise IndexError(f"{count} ranks from {rank} on, of {self.count()}")
        if count:
            self._pages.add_work(self._pages._element_bytes)
            self._set_root(self._without(self.page, rank, rank + count, lazily))
            self.removed += count

    cdef bytes _without(self, Bulk page, int64_t start, int64_t end, bint lazily):
        """Return a page without the ranks from `start` to `end`, as far as it has them.

        With `lazily`, subtrees that go as a whole become garbage without being read.
        """
        cdef int height = page.data[0]
        cdef const unsigned char *begin = NULL
        cdef int64_t first, below
        cdef Py_ssize_t removed = 0
        cdef bytes kept = b""
        cdef bytes old, child, made
        cdef list dropped = None
        cdef Cursor at
        first = <int64_t>skip_ranks(&at, page, <uint64_t>max(start, 0))
        while advance(&at) and first < end:
            below = <int64_t>(count_below(&at) & 0xFFFFFFFFFFFFULL) if height else 1
            # From here on, `first` is the rank behind this item, which begins at `first - below`.
            first += below
            if first <= start:
                continue
            begin = at.start if begin == NULL else begin
            removed += 1
            if height == 0:
                if at.is_long:
                    self._pages.write(number_of(&at), None)
            elif lazily and start <= first - below and first <= end:
                dropped = dropped or []
                dropped.append(Item(b"", (<const char *>at.value.data)[:REFERENCE]))
            else:
                old = self._child(&at, height)
                child = self._without(
                    bulk_of(old), start - first + below, end - first + below, lazily
                )
                self._pages.write(number_of(&at), None if is_empty(bulk_of(child)) else child)
                if not is_empty(bulk_of(child)):
                    removed -= 1
                    below -= min(end, first) - max(start, first - below)
                    child = PyBytes_FromStringAndSize(NULL, at.next - at.start)
                    write_child(data_of(child), &at.name, number_of(&at), <uint64_t>below)
                    kept += child
        if begin == NULL:
            raise self._pages.damaged("a page has fewer items than its parent says")
        if dropped:
            self._pages.discard(encode_page(height, dropped))
        made = spliced(page, begin, at.start, PyBytes_GET_SIZE(kept), -removed, data_of(kept))
        return first_unnamed(made) if height else made


cdef bytes _leaf_named(Tree tree, const Bulk *name, Bulk *leaf, uint64_t *before):
    """Set `leaf` to the leaf where a name belongs; return the object that `leaf` points into.

    The number of elements before the leaf is added to `before`, unless that is NULL.
    """
    cdef bytes holder = tree._holder
    cdef Bulk page = tree.page
    cdef Cursor at
    tree._pages.add_work(tree._pages._element_bytes)
    while page.data[0]:
        if not seek_floor(&at, page, name):
            raise tree._pages.damaged("an inner page has no children")
        if before != NULL:
            before[0] += count_before(&at, page)
        holder = tree._child(&at, page.data[0])
        page = bulk_of(holder)
    leaf[0] = page
    return holder


@cython.final
cdef class _Removal:
    """The sorted names of `Tree.remove_all`, how many of them are done, and the removed items."""

    cdef list names, items
    cdef Py_ssize_t done

    def __cinit__(self, names):
        self.names = sorted(names)
        self.items = []

    cdef Bulk name_at(self, Py_ssize_t index) except *:
        if type(self.names[index]) is not bytes:
            raise TypeError("a name is not bytes")
        return bulk_of(<bytes>self.names[index])


cdef bytes _without_names(Tree tree, Bulk page, _Removal removal, Py_ssize_t end):
    """Return a page without the next names, up to the index `end`; None if it has none of them."""
    cdef bytes made = None
    cdef bytes changed
    while removal.done < end:
        if page.data[0]:
            changed = _without_names_of_child(tree, page, removal, end)
        else:
            changed = _without_next_name(tree, page, removal)
        if changed is not None:
            made = changed
            page = bulk_of(made)
    return made


cdef bytes _without_names_of_child(Tree tree, Bulk page, _Removal removal, Py_ssize_t end):
    """Return an inner page after the child with the next name has lost all of its names."""
    cdef Bulk name = removal.name_at(removal.done)
    cdef Py_ssize_t removed = len(removal.items)
    cdef bytes old, child
    cdef Cursor at
    if not seek_floor(&at, page, &name):
        raise tree._pages.damaged("an inner page has no children")
    old = tree._child(&at, page.data[0])
    child = _without_names(tree, bulk_of(old), removal, _end_of_child(at, removal, end))
    if child is None:
        return None
    if is_empty(bulk_of(child)):
        tree._pages.write(number_of(&at), None)
        return first_unnamed(spliced(page, at.start, at.next, 0, -1))
    tree._pages.write(number_of(&at), child)
    removed = len(removal.items) - removed
    return _recounted(page, &at, count_below(&at) - <uint64_t>removed)


cdef Py_ssize_t _end_of_child(Cursor at, _Removal removal, Py_ssize_t end) except -1:
    """Return the index of the first name that belongs to a later child than `at`, or `end`."""
    cdef Py_ssize_t index
    cdef Bulk name
    if advance(&at):
        for index in range(removal.done + 1, end):
            name = removal.name_at(index)
            if compare(&name, &at.name) >= 0:
                return index
    return end


cdef bytes _without_next_name(Tree tree, Bulk leaf, _Removal removal):
    cdef Bulk name = removal.name_at(removal.done)
    cdef Change change = Change(&name, 0, True, NULL, False, 0, NEITHER, True)
    cdef bytes made = tree._changed_leaf(leaf, &change, False, False)
    if made is not None:
        removal.items.append((removal.names[removal.done], tree._taken))
    removal.done += 1
    tree._pages.add_work(tree._pages._element_bytes // NAMES_PER_ELEMENT)
    return made


cdef bytes _extended(Tree tree, bytes page, object items):
    """Append items below a rightmost page, until they end or it is too large; return the new page.

    Without any items, the result is `page` itself. An inner page is rewritten once for each split
    of its last child, not for each item.
    """
    cdef bytes old, child, made
    cdef Cursor at
    if data_of(page)[0] == 0:
        return _extended_leaf(tree, page, items)
    while True:
        if not seek(&at, bulk_of(page), length_of(bulk_of(page)) - 1):
            raise tree._pages.damaged("a page has fewer items than it says")
        old = tree._child(&at, data_of(page)[0])
        child = _extended(tree, old, items)
        if child is old:
            return page
        if not tree._is_too_large(child):
            tree._pages.write(number_of(&at), child)
            return _recounted(bulk_of(page), &at, count_of(bulk_of(child)))
        made = tree._split(bulk_of(child), LAST, number_of(&at), &at.name)
        page = spliced(bulk_of(page), at.start, at.next, PyBytes_GET_SIZE(made), 1, data_of(made))
        if tree._is_too_large(page):
            return page


cdef bytes _extended_leaf(Tree tree, bytes leaf, object items):
    cdef bytes name, value
    cdef Bulk given_name, given_value
    cdef Change change = Change(&given_name, 0, True, &given_value, False, 0, LAST, False)
    for name, value in items:
        if len(name) >= IS_LONG or value is None:
            raise ValueError(f"a name of {len(name)} bytes, or no value")
        given_name = bulk_of(name)
        given_value = bulk_of(value)
        tree._pages.add_work(tree._pages._element_bytes)
        leaf = tree._changed_leaf(bulk_of(leaf), &change, False, True)
        if tree._is_too_large(leaf):
            break
    return leaf


cdef bytes _split_root(Tree tree, bytes page, int edge):
    """Write the two parts of a root, and return the root above them."""
    # These three bytes are the head of the new root: its height, and its count of 2 items.
    return bytes((data_of(page)[0] + 1, 0, 2)) + tree._split(bulk_of(page), edge, 0, &_no_name)


cdef inline bytes _recounted(Bulk page, const Cursor *at, uint64_t below):
    """Return an inner page in which a child has another number of elements."""
    cdef bytes made = spliced(page, at.next - 8, at.next, 8, 0)
    write_big_endian(data_of(made) + (at.next - 8 - page.data), below, 8)
    return made
