"""The cursor of compiled handlers, which finds, reads, sets and deletes a key.

`Key` is the compiled counterpart of `eraft.shardkv.types.keyspace.Data`. With each change it
updates the overlay, the key index, the expiry index and the digest, so that no handler has to.

A loop over commands makes one cursor, calls `begin` for each entry, and `move` for each key. A
handler then calls `find`, `read` and `set` for a string, or `open` and `store` for a collection.
`set` and `store` write to the overlay at once. The digest and the counters reach the replica when
the loop calls `save`.
"""

cimport cython
from cpython.array cimport array
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport (
    PyBytes_AS_STRING, PyBytes_Check, PyBytes_FromStringAndSize, PyBytes_GET_SIZE,
)
from cpython.dict cimport PyDict_GetItemWithError, PyDict_SetDefault
from cpython.ref cimport PyObject
from libc.stdint cimport INT64_MAX, uint64_t
from libc.string cimport memcmp, memcpy

# `limits.NAME` is a C variable if constants.pxd declares it. Other names come from `eraft.limits`.
cimport eraft._core.constants as limits
from eraft._core.wire.checksum_h cimport eraft_bucket, eraft_checksum_init
from eraft._core.kv.key_index cimport may_be_paged, put_at, remove_at
from eraft._core.kv.key_table_h cimport (
    eraft_keytable_expiry,
    eraft_keytable_has,
    eraft_keytable_prefetch,
)
from eraft._core.kv.row_cache cimport RowCache, cached_row
from eraft._core.kv.row_codec cimport (
    bulk_of, check_row, digest_row, new_key, new_row, read_big_endian, text_of, write_big_endian,
)
from eraft._core.kv.row_codec_h cimport (
    ERAFT_KEY_HEADER_BYTES, ERAFT_ROW_FIELD_BYTES, ERAFT_ROW_HEADER_BYTES, eraft_update_row_header,
)
from eraft._core.kv.tree cimport BUFFERED_ROWS
from eraft._core.kv.tree_page cimport is_empty

from eraft import limits
from eraft.types import BUCKETS

cdef enum:
    EXPIRY_BYTES = 8
    OWNED = 1  # the byte in `served` of a bucket whose commands this group executes
    OF_FIELDS = 0x80  # `eraft.storage.rows.OF_FIELDS`
    RECENT_KEYS = 1024
    RECENT_KEY_BYTES = 256

eraft_checksum_init()

cdef int _buckets = BUCKETS
cdef Py_ssize_t _large_row = limits.CACHED_ROW_BYTES
cdef uint64_t _index_step_ms = limits.EXPIRY_INDEX_MS
cdef uint64_t _fields_step_ms = limits.FIELD_EXPIRY_INDEX_MS
cdef list _recent_keys = [b""] * RECENT_KEYS


cdef bytes _interned(bytes prefix, const Bulk *tail, bytes made=None):
    """Return the row key of a prefix and a tail; `made` is that key, if the caller has it.

    A recently used key is returned as the same object again. Python has cached its hash, and a dict
    finds it without comparing bytes.
    """
    cdef Py_ssize_t tail_at = PyBytes_GET_SIZE(prefix)
    cdef Py_ssize_t size = tail_at + tail.size
    cdef size_t index = read_big_endian(tail.data + 2, 4) % RECENT_KEYS  # by the key's CRC-32
    cdef bytes recent = <bytes>_recent_keys[index]
    if (
        PyBytes_GET_SIZE(recent) == size
        and not memcmp(PyBytes_AS_STRING(recent) + tail_at, tail.data, <size_t>tail.size)
        and not memcmp(PyBytes_AS_STRING(recent), PyBytes_AS_STRING(prefix), <size_t>tail_at)
    ):
        return recent
    if made is None:
        made = PyBytes_FromStringAndSize(NULL, size)
        memcpy(PyBytes_AS_STRING(made), PyBytes_AS_STRING(prefix), <size_t>tail_at)
        memcpy(PyBytes_AS_STRING(made) + tail_at, tail.data, <size_t>tail.size)
    if size <= RECENT_KEY_BYTES:
        _recent_keys[index] = made
    return made


cdef inline uint64_t _stored_ms(uint64_t expiry_ms) noexcept:
    """Return the time of the expiry index entry for an expiry time, 0 for none."""
    return (expiry_ms + _index_step_ms - 1) // _index_step_ms * _index_step_ms


cdef inline uint64_t _of_fields_ms(uint64_t expiry_ms) noexcept:
    """Do as `_stored_ms` for the expiry time of hash fields, which has a step of its own."""
    return (expiry_ms + _fields_step_ms - 1) // _fields_step_ms * _fields_step_ms


cdef inline unsigned char _flags(bytes row) noexcept:
    return <unsigned char>PyBytes_AS_STRING(row)[0]


class SlowPath(Exception):
    """The declared function of a command has to execute it. Nothing has been changed."""


@cython.final
@cython.no_gc_clear  # the collector would drop the view of `served` without releasing it
cdef class Key:
    def __cinit__(self, RowState rows not None, served):
        self._rows = rows
        self.turn_bytes = limits.APPLY_WORK_BYTES
        self._prefix = rows.data_prefix
        self._expiry_prefix = rows.expiry_prefix
        self._unwritten, self._cached = rows.in_memory
        self._large = rows.large
        self._lazy_expiry_index = rows.late_expiries
        self._digest = rows.digest
        self.index = rows.key_index
        self._changed = rows.changed
        self._notifier = rows.notifier
        if self._notifier is not None:
            self._notified = self._notifier.names
        PyObject_GetBuffer(served, &self._served, PyBUF_SIMPLE)
        if self._served.len != BUCKETS:
            raise ValueError(f"served has {self._served.len} bytes, not one for each bucket")

    def __dealloc__(self):
        PyBuffer_Release(&self._served)

    cdef void begin(self, uint64_t version, uint64_t clock_ms) noexcept:
        """Begin an entry: its index is the version of the rows that it sets."""
        self._version = version
        self.clock_ms = clock_ms

    cdef int move(self, const Bulk *key) except -1:
        """Go to a client's key."""
        cdef Py_ssize_t tail_at = PyBytes_GET_SIZE(self._prefix)
        cdef Py_ssize_t name_at = tail_at + ERAFT_KEY_HEADER_BYTES
        cdef bytes made
        cdef Bulk tail
        if (  # the commands of a queue all name one key, which needs its checksums only once
            self._named is None or PyBytes_GET_SIZE(self._named) != name_at + key.size
            or memcmp(PyBytes_AS_STRING(self._named) + name_at, key.data, <size_t>key.size)
        ):
            self._named_bucket = eraft_bucket(key.data, <size_t>key.size)
            made = new_key(self._prefix, self._named_bucket, key.data, key.size)
            tail = Bulk(bulk_of(made).data + tail_at, ERAFT_KEY_HEADER_BYTES + key.size)
            self._named = _interned(self._prefix, &tail, made)
        return self._move(self._named, self._named_bucket)

    cdef int move_to_row(self, const Bulk *row_tail) except -1:
        """Go to a key, given its row key without the prefix: bucket, CRC-32 and name.

        The caller has to check that `row_tail` has at least ERAFT_KEY_HEADER_BYTES.
        """
        cdef int bucket = row_tail.data[0] << 8 | row_tail.data[1]
        if bucket >= _buckets:
            raise SlowPath
        return self._move(_interned(self._prefix, row_tail), bucket)

    cdef int _move(self, bytes row_key, int bucket) except -1:
        self.owned = (<const unsigned char *>self._served.buf)[bucket] == OWNED
        self.expiry_ms = 0
        self._known = self.index.knows(row_key)
        if row_key is not self._row_key:
            self.index.pos(row_key, bucket, &self._pos)
            self._row_key = row_key
            eraft_keytable_prefetch(self._pos.table, self._pos.number)
        return 0

    cdef int prefetch_row(self) except -1:
        """Prefetch the key's cell of the row cache, while the CPU waits for the key index."""
        if type(self._cached) is RowCache:
            (<RowCache>self._cached).prefetch_cell(self._row_key)
        return 0

    cdef int probe(self) except -1:
        """Look up the expiry time, even if it has passed."""
        if not self._known:
            raise SlowPath
        self.expiry_ms = eraft_keytable_expiry(self._pos.table, self._pos.number)
        return 0

    cdef bint find(self) except -1:
        """Look up the expiry time, and return whether the key exists."""
        self.probe()
        if self.expiry_ms == 0:
            return eraft_keytable_has(self._pos.table, self._pos.number)
        if self.expiry_ms <= self.clock_ms:
            self.expiry_ms = 0
            return False
        return True

    cdef int read_row(self, int fields=0) except -1:
        """Read the row of a key that exists, of any type; `value` is the rest behind its header.

        `fields` has the flags of the optional header fields that the caller can handle. Any other
        field raises SlowPath, as does a large row.
        """
        cdef Py_ssize_t value_at
        cdef PyObject *found = PyDict_GetItemWithError(self._unwritten, self._row_key)
        cdef object row = (
            cached_row(self._cached, self._row_key, None) if found == NULL else <object>found
        )
        if row is None:
            # A paged key may be marked as large, but its root row is small.
            if self._row_key in self._large and not may_be_paged(&self._pos):
                raise SlowPath
            row = self._rows.get(self._row_key)
            self.fetched = True
            self.work_bytes += limits.COMMAND_WORK_BYTES
        if not PyBytes_Check(row) or PyBytes_GET_SIZE(row) > _large_row:
            raise SlowPath
        self._row = row
        self.work_bytes += PyBytes_GET_SIZE(row)
        self.value.data = <const unsigned char *>PyBytes_AS_STRING(row)
        value_at = check_row(self.value.data, PyBytes_GET_SIZE(row))
        # The flags from FIELD_EXPIRY upwards announce the optional fields.
        if _flags(row) & ~fields >= FIELD_EXPIRY:
            raise SlowPath
        self.value.data += value_at
        self.value.size = PyBytes_GET_SIZE(row) - value_at
        return 0

    cdef int read(self) except -1:
        """Read the string at a key that exists."""
        self.read_row()
        if _flags(self._row) != 0:
            raise SlowPath
        return 0

    cdef object reply(self):
        """Read the string at a key that exists; return it as a reply, or None without `answers`."""
        self.read()
        if not self.answers:
            return None
        if self.value.size > self.reply_bytes:
            raise SlowPath
        self.reply_bytes -= self.value.size
        return PyBytes_FromStringAndSize(<const char *>self.value.data, self.value.size)

    cdef bytes returned(self, bytes value):
        """Charge an element to `reply_bytes` and return it; SlowPath if it does not fit."""
        if value is not None and self.answers:
            if PyBytes_GET_SIZE(value) > self.reply_bytes:
                raise SlowPath
            self.reply_bytes -= PyBytes_GET_SIZE(value)
        return value

    cdef bytes untagged(self, const Bulk *name):
        """Return a stored key as its client has named it, without the `tag`."""
        return name.data[min(len(self.tag), name.size):name.size]

    cdef int set(self, const Bulk *value, uint64_t expiry_ms) except -1:
        """Set the key to a string, whatever it was."""
        cdef bytes row = new_row(self._version, expiry_ms, value.data, value.size)
        if may_be_paged(&self._pos) or not self._known:
            self._release_pages()
        if self._notifier is not None:
            self._before_put()
        return self._put(row, expiry_ms, PyBytes_GET_SIZE(row) > _large_row)

    cdef int set_expiry(self, uint64_t expiry_ms) except -1:
        """Give a key of any type another expiry time, after `read_row`."""
        cdef Py_ssize_t size = PyBytes_GET_SIZE(self._row)
        cdef bytes row
        row = PyBytes_FromStringAndSize(NULL, size)
        memcpy(PyBytes_AS_STRING(row), PyBytes_AS_STRING(self._row), <size_t>size)
        eraft_update_row_header(<unsigned char *>PyBytes_AS_STRING(row), self._version, expiry_ms)
        return self.put_changed(row, expiry_ms)

    cdef int put_changed(self, bytes row, uint64_t expiry_ms) except -1:
        """Put a changed copy of the key's row. A tree with large elements stays marked large."""
        cdef bint has_large = _flags(row) & PAGED and self._row_key in self._large
        return self._put(row, expiry_ms, has_large or PyBytes_GET_SIZE(row) > _large_row)

    cdef int _put(self, bytes row, uint64_t expiry_ms, bint is_large) except -1:
        if is_large:
            self._large.add(self._row_key)
        elif self._large:
            self._large.discard(self._row_key)
        self._change(self._row_key, row)
        self._note_change()
        if self._known:
            put_at(&self._pos, expiry_ms, _flags(row) & PAGED)
        return self.reindex_expiry(self.expiry_ms, expiry_ms)

    cdef int delete(self) except -1:
        """Delete the key after `probe` or `find`."""
        if may_be_paged(&self._pos):
            self._release_pages()
        return self._remove()

    cdef int _remove(self) except -1:
        if self._large:
            self._large.discard(self._row_key)
        self.index.end_absence(self._row_key)
        self._change(self._row_key, None)
        self._note_change()
        remove_at(&self._pos)
        return self.reindex_expiry(self.expiry_ms, 0)

    cdef int _note_change(self) except -1:
        # `_changed` collects the keys for client tracking. Rows that a move imports do not count.
        if self._changed is not None and not self._rows.importing:
            self._changed.append(self._row_key)
        return 0

    # Keyspace notifications

    cdef int notify(self, bytes name) except -1:
        """Send a keyspace notification. Call this only when no SlowPath can follow."""
        if self._notifier is not None and name in self._notified:
            self._notifier.notify(self._version, name, self._row_key)
        return 0

    cdef int _before_put(self) except -1:
        """Notify that the key is new or has expired, before its row is written.

        The notifier has to read the old row only if the key is due, or not yet in the key index.
        """
        if (
            not self._known
            or 0 < eraft_keytable_expiry(self._pos.table, self._pos.number) <= self.clock_ms
        ):
            self._notifier.before_put(self._version, self._row_key, self.clock_ms)
        elif not eraft_keytable_has(self._pos.table, self._pos.number):
            self.notify(b"new")
        return 0

    # Collections: see `eraft.shardkv.types.roots` and `pages` there

    cdef Tree open(self, int kind, bint is_first=True, int fields=0):
        """Return the tree of the key, which is empty if that does not exist.

        No row changes until `store`. `is_first` marks the first tree of a command, and drops the
        page changes that an abandoned command has left. `fields` is passed to `read_row`.
        """
        cdef Tree tree
        self.prefetch_row()
        tree = Tree.__new__(Tree)
        if is_first:
            if self.work_bytes > self.turn_bytes:  # a transaction has used up the turn's work
                raise SlowPath
            self._begin_pages()
        self.field_expiry_ms = 0
        if self.find():
            self.read_row(fields)
            if _flags(self._row) & ~(PAGED | fields) != kind or 0 < self.expiry_ms <= self.now_ms:
                raise SlowPath
            if _flags(self._row) & FIELD_EXPIRY:
                self.field_expiry_ms = read_big_endian(
                    self.value.data - ERAFT_ROW_FIELD_BYTES, ERAFT_ROW_FIELD_BYTES
                )
                if self.field_expiry_ms >= <uint64_t>INT64_MAX:  # a restore is still filling it
                    raise SlowPath
            self.hits += 1
        elif may_be_paged(&self._pos):  # the key has expired, but its pages are not freed yet
            raise SlowPath
        else:
            self.value.size = 0
            self.misses += 1
        # An unordered tree keeps the order of insertion as long as its root is its only page.
        cdef bint unordered = (kind == HASH and not self.field_expiry_ms) or kind == SET
        tree.load(self._pages, self._row, &self.value, unordered)
        return tree

    cdef int store(self, Tree tree, int kind, bytes notification, uint64_t fields_ms=0) except -1:
        """Write the changes of the key's tree, after `open` or `find`.

        With None as `notification`, the caller reports them. `fields_ms` is the new `FIELD_EXPIRY`.
        """
        cdef bytes row
        cdef unsigned char *header
        cdef Py_ssize_t changes = self._pages.count_changes()
        if changes and changes > limits.SMALL_CHANGE_PAGES:
            raise SlowPath  # Python has to charge so many pages to the memory budget
        self.write_pages()
        if not tree.changed:
            return 0
        cdef bint is_gone = kind != STREAM and is_empty(tree.page)
        if self._notifier is not None and notification is not None:
            self._before_put()
            self.notify(notification)
            if is_gone:
                self.notify(b"del")
        if is_gone:
            return self._remove()
        row = tree.encoded(ERAFT_ROW_HEADER_BYTES + (ERAFT_ROW_FIELD_BYTES if fields_ms else 0))
        header = <unsigned char *>PyBytes_AS_STRING(row)
        header[0] = <unsigned char>(kind | PAGED if kind == PIECES or tree.is_paged() else kind)
        if fields_ms:
            header[0] |= FIELD_EXPIRY
            write_big_endian(header + ERAFT_ROW_HEADER_BYTES, fields_ms, ERAFT_ROW_FIELD_BYTES)
        eraft_update_row_header(header, self._version, self.expiry_ms)
        cdef bint has_large = tree.largest_bytes > _large_row and tree.is_paged()
        self._put(row, self.expiry_ms, kind == PIECES or has_large)
        if has_large:
            self._rows.on_large_tree(self._row_key, tree.count())
        # Tickets wait for this key, and are served after the command.
        if self._awaited and self._row_key in self._awaited:
            self._rows.signalled[self._row_key] = None
            self.signalled = True
        if tree.added and self._arrivals:
            self._count_arrivals(tree, kind)
        return 0

    cdef int _count_arrivals(self, Tree tree, int kind) except -1:
        """Count the new elements of a monitored queue, as `Root.arrivals` does in Python."""
        cdef PyObject *counter = PyDict_GetItemWithError(self._arrivals, self._row_key)
        if counter != NULL:
            (<array>counter).data.as_longlongs[0] += (
                # A sorted set has two items for each member, and a new score replaces one of them.
                tree.added if kind == LIST else max(tree.added - tree.removed, 0) >> 1
            )
        return 0

    cdef int write_pages(self) except -1:
        """Write the pages that the command has changed, and count its work."""
        cdef Pages pages = self._pages
        self.work_bytes += pages.work_bytes
        self.fetched |= pages.fetched
        pages.work_bytes = 0
        if not pages.count_changes():
            return 0
        if pages.next_number:
            # A group's first page needs a META row, which `eraft.shardkv.types.pages.use` writes.
            if not self._rows.has_pages:
                raise SlowPath
            self._rows.new_pages += pages.next_number - pages.first_number
        if pages.has_garbage:
            self._rows.has_garbage = True
        if pages.overflow is None and pages.buffered < BUFFERED_ROWS:  # with room for the counter
            pages.write_counter()
            for it in pages.buffer[:pages.buffered]:
                self._write_page(pages.key_of(it.number), <bytes>it.row)
            pages.clear()
        else:
            for row_key, row in sorted(pages.take_changes().items()):
                self._write_page(row_key, row)
        return 0

    cdef int _write_page(self, bytes row_key, bytes row) except -1:
        cdef uint64_t first_number = self._pages.first_number
        self._change(row_key, row)
        # Shadow pages have their own count of bytes, so take back what `_change` has added for one.
        self._size_bytes -= self._rows.shadows.note(self._unwritten, row_key, row, first_number)
        return 0

    cdef int _begin_pages(self) except -1:
        if self._pages is not None:
            return self._pages.begin(self._row_key)
        self._pages = Pages(self._rows, self._row_key, None)
        self._pages.damaged = SlowPath
        self._awaited = self._rows.awaited
        self._arrivals = self._rows.arrivals
        return 0

    cdef int _release_pages(self) except -1:
        """Free the pages of the key's old value, before the key is overwritten or deleted."""
        cdef Tree tree
        cdef Bulk root
        cdef Py_ssize_t value_at
        if not self._rows.has_pages or self._rows.importing:
            return 0
        head = self._rows.head(self._row_key)
        if head is None or not _flags(head[0]) & PAGED:
            return 0
        root = bulk_of(head[0])
        value_at = check_row(root.data, root.size)
        root = Bulk(root.data + value_at, root.size - value_at)
        self._begin_pages()
        tree = Tree.__new__(Tree)
        tree.load(self._pages, head[0], &root, False)
        self._pages.discard(text_of(&tree.page))
        return self.write_pages()

    # The expiry index

    cdef int reindex_expiry(self, uint64_t old_ms, uint64_t new_ms) except -1:
        """Move the expiry index entry of the row to `new_ms`, 0 for none: see `Data` in Python."""
        cdef uint64_t old_stored_ms, stored_ms
        # The digest covers the exact times, but the stored entries have rounded ones. With a lazy
        # index, an entry that is too early stays, and `unindex_due` replaces it when it is due.
        if old_ms == new_ms:
            return 0
        old_stored_ms = _stored_ms(old_ms)
        stored_ms = _stored_ms(new_ms)
        if old_ms:
            self._digest = digest_row(self._digest, self._expiry_key(old_ms), None)
        if new_ms:
            self._digest = digest_row(self._digest, self._expiry_key(new_ms), b"")
        if old_stored_ms != stored_ms and not (
            self._lazy_expiry_index and 0 < old_stored_ms < stored_ms
        ):
            if old_ms:
                self._index_expiry(old_stored_ms, None)
            if new_ms:
                self._index_expiry(stored_ms, b"")
        return 0

    cdef int reindex_fields(self, uint64_t old_ms, uint64_t new_ms) except -1:
        """Move the expiry index entry for the fields of a hash; 0 is no time."""
        if old_ms:
            self._index_expiry(_of_fields_ms(old_ms), None, OF_FIELDS)
        if new_ms:
            self._index_expiry(_of_fields_ms(new_ms), b"", OF_FIELDS)
        return 0

    cdef int unindex_due(self, uint64_t due_ms) except -1:
        """Delete a due expiry index entry; a key that is alive gets a new one."""
        self._change(self._expiry_key(due_ms), None)
        if self.expiry_ms > self.clock_ms:
            self._index_expiry(_stored_ms(self.expiry_ms), b"")
        return 0

    cdef int _index_expiry(self, uint64_t stored_ms, bytes row, unsigned char mark=0) except -1:
        """Put or delete an expiry index entry, which the digest does not cover."""
        cdef bytes expiry_key = self._expiry_key(stored_ms)
        cdef Py_ssize_t bucket_at = PyBytes_GET_SIZE(self._expiry_prefix) + EXPIRY_BYTES
        (<unsigned char *>PyBytes_AS_STRING(expiry_key))[bucket_at] |= mark
        self._unwritten[expiry_key] = row
        self._size_bytes += PyBytes_GET_SIZE(expiry_key)
        if row is not None and (self.earliest_ms == 0 or stored_ms < self.earliest_ms):
            self.earliest_ms = stored_ms
        return 0

    cdef bytes _expiry_key(self, uint64_t expiry_ms):
        cdef Py_ssize_t size = PyBytes_GET_SIZE(self._expiry_prefix)
        cdef Py_ssize_t row_prefix_size = PyBytes_GET_SIZE(self._prefix)
        cdef Py_ssize_t rest = PyBytes_GET_SIZE(self._row_key) - row_prefix_size
        cdef bytes expiry_key = PyBytes_FromStringAndSize(NULL, size + EXPIRY_BYTES + rest)
        cdef char *pos = PyBytes_AS_STRING(expiry_key)
        memcpy(pos, PyBytes_AS_STRING(self._expiry_prefix), <size_t>size)
        write_big_endian(<unsigned char *>pos + size, expiry_ms, EXPIRY_BYTES)
        pos += size + EXPIRY_BYTES
        memcpy(pos, PyBytes_AS_STRING(self._row_key) + row_prefix_size, <size_t>rest)
        return expiry_key

    cdef int _change(self, bytes row_key, bytes row) except -1:
        """Put a row into the overlay, None to delete it, and add the change to the digest."""
        cdef Py_ssize_t size = PyBytes_GET_SIZE(row) if row is not None else 0
        cdef Py_ssize_t pending = len(self._unwritten)
        # A new row needs only this one lookup. The length of the dict tells whether it was new.
        cdef PyObject *old = PyDict_SetDefault(self._unwritten, row_key, row)
        if len(self._unwritten) != pending:
            self._size_bytes += PyBytes_GET_SIZE(row_key) + size
        else:
            self._size_bytes += size - (0 if <object>old is None else PyBytes_GET_SIZE(<object>old))
            self._unwritten[row_key] = row
            self._replaced += 1
        self._digest = digest_row(self._digest, row_key, row)
        self.work_bytes += size
        return 0

    cdef int save(self) except -1:
        """Record the size, the digest and the work of all changes."""
        self._rows.digest = self._digest
        self._rows.size_hint += self._size_bytes
        self._rows.replaced += self._replaced
        self._rows._work_bytes += self.work_bytes
        return 0
