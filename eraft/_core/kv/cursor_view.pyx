"""The fallback handler, which calls the declared Python function of a command from compiled code.

Without it, each command that lacks a compiled handler would end the compiled loop over an entry or
a batch. `eraft.shardkv.handlers` registers the commands with `declare`. Compiled handlers also call
`run_declared`, for forms of their command that they do not cover.

The function gets a `CursorView` in place of `eraft.shardkv.types.keyspace.Data`, which documents
the methods. The view changes no row before the function has returned. So rare cases can still raise
`SlowPath`: an error, a large value, much work, a second change of a string, or a method that the
view lacks.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport int64_t, uint64_t

from eraft._core.kv.handler_table cimport register_fallback
from eraft._core.kv.key_cursor cimport FIELD_EXPIRY, HASH, PAGED_STRING, PIECES, STREAM, Key
from eraft._core.kv.row_codec cimport Bulk, bulk_of, read_big_endian
from eraft._core.kv.row_codec_h cimport eraft_row_version
from eraft._core.kv.tree cimport Pages, Tree
from eraft._core.wire.reply_codec cimport weight

from eraft import limits
from eraft._core.kv.key_cursor import SlowPath
from eraft._core.kv.row_codec import patch_row
from eraft._core.wire.reply import ReplyError

cdef enum:
    NAME_OFFSET = 11  # `eraft.storage.rows.NAME_OFFSET`
    # The offset and the size of a paged string's length, within its root.
    LENGTH_AT = 5
    LENGTH_BYTES = 4
    # A write may touch limits.SMALL_CHANGE_PAGES / PAGES_PER_ELEMENT elements here. So it takes the
    # slow path before it could exceed even the smallest `Budget.room_pages`.
    PAGES_PER_ELEMENT = 4
    # With more arguments, most commands would be too much work for the view.
    MAX_VIEW_ARGS = 128

cdef dict _commands = {}
cdef tuple _failures = ()
cdef object _type_of, _least_budget, _notify_changes, _read_pieces
cdef Py_ssize_t _large_row = limits.CACHED_ROW_BYTES
cdef Py_ssize_t _element_bytes = limits.ELEMENT_WORK_BYTES


def _leave(*_):
    raise SlowPath


cdef void _bound(Pages pages, Py_ssize_t work_bytes, uint64_t max_count) noexcept:
    """Make `pages` raise SlowPath beyond `work_bytes` of work, or `max_count` changed rows.

    Each element counts as work, because an interpreted function handles it.
    """
    pages._on_work = _leave
    pages._told_bytes = work_bytes
    pages._element_bytes = _element_bytes
    pages._refuse = _leave
    pages._max_count = max_count


cdef void _unbound(Pages pages) noexcept:
    pages._on_work = pages._refuse = None
    pages._element_bytes = 0


@cython.final
@cython.freelist(4)
cdef class Root:
    """An opened collection, with the interface of `eraft.shardkv.types.roots.Root`."""

    cdef readonly bytes row_key
    cdef readonly object type, old_expiry_ms
    cdef public Tree tree
    cdef public uint64_t field_expiry_ms
    # Whether the key keeps its old version, so that the change makes no WATCH fail.
    cdef public bint keeps_version
    cdef uint64_t _old_field_expiry_ms, _old_version
    cdef int _kind

    @property
    def header(self):
        """Whether the key exists. It stands in for the header, which is only tested for truth."""
        return self.old_expiry_ms is not None

    @property
    def is_empty(self):
        return self._kind != STREAM and self.tree.count() == 0


@cython.final
@cython.freelist(2)
cdef class CursorView:
    """The keyspace as one command sees it. The same object also serves as its `Roots`."""

    cdef public int64_t reply_bytes, steps
    cdef readonly list notifications
    cdef Key _key
    # Whether the command is a write, whether the cursor has gone to any key, and whether the
    # command has called `count_draw`.
    cdef bint _writes, _has_moved, _has_drawn
    # The work that the command may still do here, and the memory that `gather` has counted.
    cdef Py_ssize_t _left_bytes, _gathered_bytes
    cdef list _opened
    # The key whose row the cursor has read.
    cdef bytes _read_key
    # The one deferred change of a whole row. The key gets the string `_value`, or the complete row
    # `_row`. If both are None, it is deleted.
    cdef bytes _changed_key, _value, _row
    cdef uint64_t _expiry_ms, _old_expiry_ms
    # The keyspace notifications from `notify`, as names with row keys. `_save` sends them.
    cdef list _reports

    @property
    def roots(self):
        return self

    @property
    def pages(self):
        return self._key._pages

    @property
    def encoder(self):
        return None

    @property
    def prefix(self):
        return self._key._prefix

    @property
    def protocol(self):
        return self._key._rows.protocol

    @property
    def budget(self):
        return _least_budget(self._key._rows)

    @property
    def clock_ms(self):
        return self._key.clock_ms

    @property
    def now_ms(self):
        return max(self._key.clock_ms, self._key.now_ms)

    def count_draw(self):
        self._has_drawn = True  # counted in `_save`, so that the slow path draws the same
        return self._key._rows.draws.count

    def name_of(self, bytes row_key not None):
        if self._key.tag is None:
            raise SlowPath
        return row_key[NAME_OFFSET + len(self._key.tag):]

    cpdef work(self, Py_ssize_t work_bytes):
        self._left_bytes -= work_bytes
        if self._left_bytes < 0:
            raise SlowPath

    def add_work(self, Py_ssize_t work_bytes):
        self.work(work_bytes)

    def pause(self):
        pass

    def gather(self, Py_ssize_t size_bytes):
        """Count an element that a read keeps in memory.

        A write takes the slow path, because its memory counts against the rest of its entry.
        """
        self._gathered_bytes += size_bytes + _element_bytes
        if self._writes or self._gathered_bytes > self.budget.room_bytes:
            raise SlowPath

    cdef int _go_to(self, bytes row_key) except -1:
        """Move the cursor to a row key; SlowPath unless this group serves its bucket."""
        cdef Bulk tail = bulk_of(row_key)
        cdef Py_ssize_t skipped = PyBytes_GET_SIZE(self._key._prefix)
        if tail.size < NAME_OFFSET:
            raise SlowPath
        tail = Bulk(tail.data + skipped, tail.size - skipped)
        self._read_key = None
        self._has_moved = True
        self._key.move_to_row(&tail)
        if not self._key.owned:
            raise SlowPath
        return 0

    # Whole rows

    cdef bint _read(self, bytes row_key) except -1:
        """Read the row of a key; return whether that exists."""
        cdef Key key = self._key
        if self._changed_key is not None:
            raise SlowPath
        if self._read_key is None or row_key != self._read_key:
            self._go_to(row_key)
            if not key.find():
                return False
            # The key has expired by now, but not yet by the log's clock.
            if 0 < key.expiry_ms <= key.now_ms:
                raise SlowPath
            key.read_row()
            self._read_key = row_key
        return True

    cdef bint _look_up(self, bytes row_key) except -1:
        """Do as `_read`, and count the hit or miss."""
        cdef bint exists = self._read(row_key)
        if exists:
            self._key.hits += 1
        else:
            self._key.misses += 1
        return exists

    cdef int _read_known(self, bytes row_key) except -1:
        """Read the row of a key that has to exist; SlowPath if it does not."""
        if not self._read(row_key):
            raise SlowPath
        return 0

    cdef bint _is_paged(self) noexcept:
        return PyBytes_AS_STRING(self._key._row)[0] == PAGED_STRING

    cdef int _check_string(self) except -1:
        """Raise SlowPath unless the present row holds a whole string, whose flags are 0."""
        if PyBytes_AS_STRING(self._key._row)[0] != 0:
            raise SlowPath
        return 0

    cdef tuple _found(self):
        """Return the present row as `View.find` does, except for the unneeded version."""
        cdef Key key = self._key
        self._check_string()
        return None, key.expiry_ms, (<const char *>key.value.data)[:key.value.size]

    def find(self, bytes row_key not None):
        return self._found() if self._look_up(row_key) else None

    def find_short(self, bytes row_key not None):
        return self._found() if self._read(row_key) else None

    cpdef tuple head(self, bytes row_key):
        cdef Key key = self._key
        if not self._look_up(row_key):
            return None
        if not self._is_paged():
            return key.expiry_ms, key.value.size
        if key.value.size < LENGTH_AT + LENGTH_BYTES:
            raise SlowPath
        return key.expiry_ms, read_big_endian(key.value.data + LENGTH_AT, LENGTH_BYTES)

    def string_head(self, bytes row_key not None):
        cdef tuple head = self.head(row_key)
        if head is not None and not self._is_paged():
            self._check_string()
        return head

    def stored_type(self, bytes row_key not None):
        return _type_of(self._key._row[0]) if self._read(row_key) else None

    def type_of(self, bytes row_key not None):
        self._read_known(row_key)
        return _type_of(self._key._row[0])

    def part(self, bytes row_key not None, start, end):
        cdef Tree pieces
        self._read_known(row_key)
        if not self._is_paged():
            return (<const char *>self._key.value.data)[:self._key.value.size][start:end]
        pieces = self.open_root(row_key, _type_of(PIECES)).tree
        if pieces.changed or end - start > _large_row:
            raise SlowPath
        self.work(max(end - start, 0))
        return _read_pieces(pieces, start, end)

    cdef int _change(self, bytes row_key, uint64_t expiry_ms, uint64_t old_expiry_ms) except -1:
        """Begin the one deferred change of a whole row; SlowPath if anything precedes it."""
        if self._changed_key is not None or self._opened or self._reports or not self._writes:
            raise SlowPath
        self._changed_key = row_key
        self._expiry_ms = expiry_ms
        self._old_expiry_ms = old_expiry_ms
        return 0

    def put(self, bytes row_key not None, bytes value not None, expiry_ms=0, old_expiry_ms=0):
        self._change(row_key, expiry_ms, old_expiry_ms)
        self._value = value

    def change(self, bytes row_key not None, bytes value not None, expiry_ms, old_expiry_ms):
        self._read_known(row_key)
        # The patch goes onto the bare header, so that nothing of the old value remains.
        header = self._key._row[:PyBytes_GET_SIZE(self._key._row) - self._key.value.size]
        self._patch(row_key, header, 0, value, expiry_ms, old_expiry_ms)

    def patch(self, bytes row_key not None, offset, patch, expiry_ms, old_expiry_ms):
        self._read_known(row_key)
        self._patch(row_key, self._key._row, offset, patch, expiry_ms, old_expiry_ms)

    cdef int _patch(
        self, bytes row_key, bytes row, offset, patch, expiry_ms, old_expiry_ms
    ) except -1:
        if offset + len(patch) > _large_row or self._is_paged():
            raise SlowPath
        self._change(row_key, expiry_ms, old_expiry_ms)
        self._row = patch_row(row, self._key._version, expiry_ms, offset, patch)
        return 0

    def remove(self, bytes row_key not None, expiry_ms):
        self._change(row_key, 0, expiry_ms)

    def notify(self, bytes name not None, bytes row_key not None):
        self._reports = [*(self._reports or ()), (name, row_key)]

    cdef int _save_row(self) except -1:
        cdef Key key = self._key
        cdef Bulk value
        self._go_to(self._changed_key)
        key.probe()
        key.expiry_ms = self._old_expiry_ms  # the digest covers the one that the function has given
        if self._value is not None:
            value = bulk_of(self._value)
            return key.set(&value, self._expiry_ms)
        if self._row is None:
            return key.delete()
        return key.put_changed(self._row, self._expiry_ms)

    # Collections

    cpdef Root open_root(self, bytes row_key, value_type):
        cdef Key key = self._key
        cdef Root root
        for root in self._opened:
            if root.row_key == row_key:
                if root.type is not value_type:
                    raise SlowPath
                return root
        if self._changed_key is not None:
            raise SlowPath
        self.work(_element_bytes)
        root = Root.__new__(Root)
        root.row_key = row_key
        root.type = value_type
        root._kind = value_type.number
        self._go_to(row_key)
        root.tree = key.open(
            root._kind, not self._opened, FIELD_EXPIRY if root._kind == HASH else 0
        )
        root.field_expiry_ms = root._old_field_expiry_ms = key.field_expiry_ms
        # PIECES is the tree in which a long string is stored.
        if root._kind == PIECES:  # the lookup of the string has counted the hit already
            key.hits -= 1
            self._read_key = row_key if key.value.size else None
        if key.value.size:  # `open` leaves the value empty only for a missing key
            root.old_expiry_ms = key.expiry_ms
            root._old_version = eraft_row_version(bulk_of(key._row).data)
        if not self._opened:
            _bound(key._pages, self._left_bytes, limits.SMALL_CHANGE_PAGES)
        self._opened.append(root)
        return root

    cdef int _save_roots(self) except -1:
        cdef Key key = self._key
        cdef uint64_t version = key._version
        cdef Root root
        self.work(key._pages.work_bytes)
        key.write_pages()
        if key._notifier is not None:
            _notify_changes(key._notifier, self.notifications, key._version, key.clock_ms)
        for root in self._opened:
            # A key that was missing, and whose collection is empty again, has no row to change.
            if root.tree.changed and (root.old_expiry_ms is not None or not root.is_empty):
                if root.row_key != key._row_key:
                    self._go_to(root.row_key)
                key.find()
                key._version = root._old_version if root.keeps_version else version
                try:
                    key.store(root.tree, root._kind, None, root.field_expiry_ms)
                finally:
                    key._version = version
                key.reindex_fields(
                    root._old_field_expiry_ms, 0 if root.is_empty else root.field_expiry_ms
                )
        return 0

    cdef int _save(self) except -1:
        """Write the deferred changes, after the command's function has succeeded."""
        cdef Key key = self._key
        if not self._has_moved and self._changed_key is None:  # no bucket was checked
            raise SlowPath
        if self._opened:
            self._save_roots()
        elif self._changed_key is not None:
            self._save_row()
        elif self._reports:  # a write set has to count a notification that comes without a change
            raise SlowPath
        if self._has_drawn:
            key._rows.draws.count += 1
        if self._reports and key._notifier is not None:
            for name, row_key in self._reports:
                key._notifier.notify(key._version, name, row_key)
        return 0


@cython.final
cdef class _Declared:
    cdef object spec, read
    cdef bint writes


cdef object run_declared(Key key, const Bulk *args, int count):
    """Execute a command through its declared function, and return the reply; or raise SlowPath."""
    cdef list words = [
        PyBytes_FromStringAndSize(<const char *>args[i].data, args[i].size) for i in range(count)
    ]
    cdef _Declared command = _commands.get(words[0])
    cdef CursorView view = CursorView.__new__(CursorView)
    cdef Py_ssize_t work_bytes = key.turn_bytes // 2
    cdef int64_t room_bytes = limits.ELEMENTS_REPLY_BYTES
    # A negative `reply_bytes` forbids values in the reply, as within an idempotent request.
    if command is None or key.reply_bytes < 0:
        raise SlowPath
    if command.writes:
        work_bytes = min(
            work_bytes, <Py_ssize_t>limits.SMALL_CHANGE_PAGES // PAGES_PER_ELEMENT * _element_bytes
        )
    if key.answers:
        room_bytes = min(room_bytes, key.reply_bytes)
    view._key = key
    view._writes = command.writes
    view._opened = []
    view.notifications = []
    view._left_bytes = work_bytes
    view.reply_bytes = room_bytes
    try:
        values, options = command.read(words, key._prefix)
        reply = command.spec.function(view, *values, **options)
    except _failures:
        raise SlowPath from None
    finally:
        if view._opened:
            _unbound(key._pages)
        key.work_bytes += work_bytes - view._left_bytes + _element_bytes
    if type(reply) is bytes:
        view.reply_bytes = room_bytes - PyBytes_GET_SIZE(reply)
    if type(reply) is ReplyError or view.reply_bytes < 0:
        raise SlowPath
    if command.writes and weight(reply) > limits.WRITE_REPLY_BYTES:
        raise SlowPath
    view._save()
    if key.answers:
        key.reply_bytes -= room_bytes - view.reply_bytes
    return reply


cdef object _run_read(Key key, const Bulk *args, int count):
    return run_declared(key, args, count) if key.answers else None


def declare(commands, tuple failures not None, type_of, least_budget, notify_changes, read_pieces):
    global _failures, _type_of, _least_budget, _notify_changes, _read_pieces
    cdef _Declared declared
    _failures = failures
    _type_of = type_of
    _least_budget = least_budget
    _notify_changes = notify_changes
    _read_pieces = read_pieces
    for spec, writes in commands:
        declared = _commands[spec.name] = _Declared()
        declared.spec = spec
        declared.read = spec.syntax.read
        declared.writes = writes
        register_fallback(
            # As in Redis, a negative arity is a minimum.
            spec.name, abs(spec.arity), spec.arity if spec.arity > 0 else MAX_VIEW_ARGS,
            run_declared if writes else _run_read,
        )
