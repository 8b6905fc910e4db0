"""Compiled handlers for the ordinary steps of a ticket: it waits, is filled, noted and deleted.

A ticket is a blocked command, such as a worker's BRPOP, so each job takes these steps. The handler
of `_TICKETS` issues and deletes the tickets of a front. `apply` and `_BATCH` call `serve` after a
command has *signalled* a key, that is written one for which tickets wait, or a note of Celery.

`eraft.shardkv.tickets.ticket_table` has the rules. Each step is done whole or not at all, so after
`SlowPath` Python can continue with the next one.

A *call* is a ticket's command in parsed form, and its *conditions* say what it waits for at each
key. The tickets with the same key and condition form a *line*, in the order of their `place`. A
*serial* is the number that a front gives its ticket.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.long cimport PyLong_AsLong
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcmp

# `limits.NAME` is a C variable if constants.pxd declares it. Other names come from `eraft.limits`.
cimport eraft._core.constants as limits
from eraft._core.kv.celery_messages cimport delivery_tag, is_task
from eraft._core.kv.handler_table cimport MAX_ARGS, Command, find_command, read_args, register
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk, bulk_of, digest_row, read_big_endian, write_big_endian
from eraft._core.kv.stream_handlers cimport has_new_entry
from eraft._shared.ticket_index cimport Call, Ticket, TicketIndex
from eraft._core.wire.checksum_h cimport eraft_checksum_init
from eraft._core.wire.reply_codec cimport encode as encode_cached

from eraft import features, limits
from eraft._core.kv.key_cursor import SlowPath
from eraft._core.wire.reply import NO_ARRAY
from eraft._shared.ticket_index import Answer, State

cdef enum:
    GENERATION_BYTES = 4
    PREFIX_BYTES = 5
    # The arguments of `_TICKETS`, and the fields of its head: see `eraft.shardkv.tickets.messages`.
    HEAD = 1
    NEW = 2
    DONE = 3
    BACK = 4
    LEAVE = 5
    CALLS = 6
    NODE_AT = 2
    START_AT = 10
    NUMBER_AT = 18
    EVICTIONS_AT = 26
    HEAD_BYTES = 34
    NEW_BYTES = 10
    SERIAL_BYTES = 8
    SESSION_BYTES = 32
    ROW_HEAD_BYTES = 37  # `ticket_index.HEAD`
    # `_oldest_ready` searches all signalled keys and their lines for each ticket. Beyond this many,
    # Python takes over, which uses a heap.
    MAX_LOOKS = 8
    # The work of a step, and of each key that its ticket waits for.
    STEP_BYTES = 1024
    KEY_BYTES = 512

eraft_checksum_init()

cdef bytes _sessions = b"\x14"  # `eraft.storage.rows.SESSIONS`
cdef object _WAITING = State.WAITING
cdef object _FILLED = State.FILLED
cdef object _UNNOTED = State.UNNOTED
cdef object _NOTED = State.NOTED
cdef bytes _with_notes = b"1"  # `eraft.shardkv.tickets.notes.WITH_NOTES`
cdef Py_ssize_t _reply_bytes = limits.LARGE_READ_BYTES
cdef object _nothing = NO_ARRAY
cdef object _streams_7_4 = features.STREAMS_7_4


cdef int _begin_step(Key key, tuple conditions) except -1:
    """Count the work of a step; SlowPath if the turn's budget is spent."""
    if key.work_bytes > key.turn_bytes:
        raise SlowPath
    key.work_bytes += STEP_BYTES + KEY_BYTES * len(conditions)
    return 0


cdef int _go_to(Key key, bytes row_key) except -1:
    cdef Bulk row = bulk_of(row_key)
    cdef Bulk tail = Bulk(row.data + PREFIX_BYTES, row.size - PREFIX_BYTES)
    key.move_to_row(&tail)
    if not key.owned:
        raise SlowPath
    return 0


cdef bint _holds(Key key, bytes row_key, condition) except -1:
    """Return whether a key has the element that a condition of `eraft.shardkv.waits` asks for.

    This layer cannot import those classes. It knows the condition of streams by its being a tuple.
    """
    cdef bint holds
    _go_to(key, row_key)
    if not isinstance(condition, tuple):
        return key.find() and key.open(condition.type.number).count() > 0
    if condition.group is None:  # XREAD, which has no consumer group
        raise SlowPath
    holds = has_new_entry(key, condition.group)
    key.write_pages()  # no page has changed, so this only counts the work of the read
    return holds


cdef int _put(Key key, Ticket ticket, bytes reply) except -1:
    """Write the row of a ticket."""
    cdef unsigned char[ROW_HEAD_BYTES] head
    cdef bytes covered
    head[0] = <unsigned char>PyLong_AsLong(ticket.state)  # Cython is slow to convert an enum
    write_big_endian(head + 1, ticket.node, 8)
    write_big_endian(head + 9, ticket.serial, 8)
    write_big_endian(head + 17, ticket.place, 8)
    write_big_endian(head + 25, ticket.expiry_ms, 8)
    write_big_endian(head + 33, <uint64_t>len(ticket.call.encoded), 4)
    covered = (<const char *>head)[:ROW_HEAD_BYTES] + ticket.call.encoded
    ticket.reply_bytes = len(reply)
    return _change_row(key, ticket, covered, covered + reply if reply else covered)


cdef int _restate(Key key, TicketIndex index, Ticket ticket, state) except -1:
    """Change the state of a ticket that has a reply. It is the first byte of the row."""
    cdef bytes old = key._unwritten.get(ticket.key) or key._rows.get(ticket.key)
    cdef bytes row = PyBytes_FromStringAndSize(PyBytes_AS_STRING(old), len(old))
    PyBytes_AS_STRING(row)[0] = <char>PyLong_AsLong(state)
    index.mark_restated(ticket, state)
    return _change_row(key, ticket, PyBytes_AS_STRING(row)[:len(row) - ticket.reply_bytes], row)


cdef int _change_row(Key key, Ticket ticket, bytes covered, bytes row) except -1:
    """Put the row of a ticket. The digest covers all of it except the reply."""
    cdef uint32_t digest = digest_row(key._digest, ticket.key, covered)
    key._change(ticket.key, row)
    key._digest = digest
    return 0


cdef uint64_t _expiry_of_first(Key key, tuple row_keys) except? 0:
    """Return the expiry time of the first of these keys that exists, or 0.

    A ticket records it. Call this before the pop, which may delete the key.
    """
    for row_key in row_keys:
        _go_to(key, row_key)
        if key.find():
            return key.expiry_ms
    return 0


cdef object _execute(Key key, TicketIndex index, Call call):
    """Execute the command of a ticket, and return its reply."""
    cdef Bulk command = bulk_of(call.command)
    cdef Bulk[MAX_ARGS] args
    cdef const Command *found = NULL
    cdef Py_ssize_t reply_bytes = key.reply_bytes
    cdef bint answers = key.answers
    cdef bytes tag = key.tag
    cdef int count = 0
    # The replies that one entry puts into tickets are limited, so each entry counts from 0.
    if index.entry_index != key._version:
        index.entry_index = key._version
        index.entry_bytes = 0
    if read_args(command.data, command.data + command.size, args, &count) != NULL:
        found = find_command(args, count)
    if found == NULL or index.entry_bytes >= limits.ENTRY_TICKET_BYTES:
        raise SlowPath
    if found.keyed:
        key.move(&args[1])
    key.answers = True
    key.reply_bytes = _reply_bytes
    key.tag = call.tag
    try:
        return found.function(key, args, count)
    finally:
        key.answers = answers
        key.reply_bytes = reply_bytes
        key.tag = tag


cdef int _settle(Key key, TicketIndex index, Ticket ticket, uint64_t expiry_ms, reply) except -1:
    """Store the reply in a ticket. A message of Celery makes it UNNOTED: it awaits its note."""
    cdef bytes encoded = encode_cached(reply)
    cdef bytes tag
    cdef object state = _FILLED
    if ticket.call.marks_key and (tag := delivery_tag(reply)) and key._rows.max_returns:
        ticket.delivery_tag = tag
        ticket.queue = reply[0]
        state = _UNNOTED
    index.entry_bytes += len(encoded)
    ticket.expiry_ms = expiry_ms
    index.mark_settled(ticket, state)
    return _put(key, ticket, encoded)


cdef bint _exists(Key key, bytes name) except -1:
    cdef Bulk stored = bulk_of(name)
    key.move(&stored)
    return key.find()


cdef bytes _get_field(Key key, bytes name, bytes field):
    """Return the value of a field of a hash, or None."""
    cdef Bulk[3] args
    cdef Py_ssize_t reply_bytes = key.reply_bytes
    cdef bint answers = key.answers
    args[0] = bulk_of(b"HGET\0\0\0\0")  # `find_command` reads 8 bytes of any name
    args[0].size = 4
    args[1] = bulk_of(name)
    args[2] = bulk_of(field)
    key.move(&args[1])
    key.answers = True
    key.reply_bytes = _reply_bytes
    try:
        return find_command(args, 3).function(key, args, 3)
    finally:
        key.answers = answers
        key.reply_bytes = reply_bytes


cdef int _check_receipt(Key key, Ticket ticket) except -1:
    """Raise SlowPath if the receipt for a ticket may have to reset a count of returns."""
    cdef bytes counts_key = ticket.call.counts_key
    if not (counts_key and _exists(key, counts_key)):
        return 0
    if ticket.reply_bytes >= limits.COUNTED_JOB_BYTES:
        raise SlowPath
    if _get_field(key, counts_key, ticket.delivery_tag + ticket.queue) is not None:
        raise SlowPath
    return 0


cdef int _take_notes(Key key, TicketIndex index) except -1:
    """Make the tickets NOTED whose notes the last command has written.

    Only the usual case is handled here: a note is for one ticket, whose queue is marked already.
    """
    cdef Ticket ticket
    cdef list noted = key._rows.noted
    cdef list tickets
    while noted:
        tickets = noted[len(noted) - 1]
        ticket = tickets[0]
        if len(tickets) > 1 or ticket.state is not _UNNOTED:
            raise SlowPath
        _begin_step(key, ())
        if _get_field(key, ticket.call.marks_key, ticket.queue) != _with_notes:
            raise SlowPath
        _check_receipt(key, ticket)
        _restate(key, index, ticket, _NOTED)
        noted.pop()
    return 0


cdef Ticket _oldest_ready(Key key, dict signalled, dict awaited):
    """Return the next ticket to serve, if any. Forget the signals of keys that have none."""
    cdef Ticket oldest = None
    cdef Ticket first
    cdef Py_ssize_t looks = len(signalled)
    cdef bint is_ready
    cdef dict lines
    for row_key in tuple(signalled):
        is_ready = False
        lines = awaited.get(row_key)
        looks += 0 if lines is None else len(lines)
        if looks > MAX_LOOKS:
            raise SlowPath
        if lines is not None:
            for condition, line in lines.items():
                if _holds(key, row_key, condition):
                    is_ready = True
                    first = next(iter(line))
                    if oldest is None or first.place < oldest.place:
                        oldest = first
        if not is_ready:
            del signalled[row_key]
    return oldest


cdef bint serve(Key key) except -1:
    """Take notes, and fill the tickets of signalled keys; return False if Python has to finish."""
    cdef dict signalled = key._rows.signalled
    cdef TicketIndex index = key.tickets
    cdef uint64_t expiry_ms
    cdef Ticket ticket
    if index is None:
        return False
    try:
        _take_notes(key, index)
        while signalled and (ticket := _oldest_ready(key, signalled, key._awaited)) is not None:
            _begin_step(key, ticket.call.conditions)
            expiry_ms = _expiry_of_first(key, ticket.call.sources)
            reply = _execute(key, index, ticket.call)
            index.leave_lines(ticket)
            _settle(key, index, ticket, expiry_ms, reply)
    except SlowPath:
        return False
    key.signalled = False
    return True


cdef bint _has_to_wait(Key key, dict awaited, tuple conditions) except -1:
    """Return whether none of the keys has an element for a new ticket."""
    for row_key, condition in conditions:
        # If tickets already wait for this consumer group, it has no new entry to look for.
        is_awaited = isinstance(condition, tuple) and condition in awaited.get(row_key, ())
        if not (is_awaited and condition.group is not None) and _holds(key, row_key, condition):
            return False
    return True


cdef int _issue(Key key, TicketIndex index, tuple front, serial, Call call) except -1:
    """Make a ticket, and fill it at once if its command can be served. Otherwise it waits."""
    cdef tuple conditions = call.conditions
    cdef uint64_t expiry_ms
    cdef Ticket ticket
    # XREADGROUP registers its consumer even if it has to wait, so it runs in any case.
    cdef bint runs_first = (
        conditions and not call.sources and call.request.has_consumer
        and key._rows.protocol >= _streams_7_4
    )
    _begin_step(key, conditions)
    if serial in index.of_fronts.get(front, ()):
        raise SlowPath
    # A command that never waits, or that finds an element, fills its ticket at once.
    if not conditions or not (runs_first or _has_to_wait(key, index._awaited, conditions)):
        expiry_ms = _expiry_of_first(key, call.sources)
        reply = _execute(key, index, call)
        return _settle(key, index, index.issue(front[0], front[1], serial, call), expiry_ms, reply)
    # Python handles the limit of waited keys, and XREADGROUP with CLAIM, which sets `renewal_ms`.
    if index.keys + call.keys > limits.WAITED_KEYS or call.request.renewal_ms:
        raise SlowPath
    if runs_first:
        reply = _execute(key, index, call)
        if reply is not _nothing:
            return _settle(key, index, index.issue(front[0], front[1], serial, call), 0, reply)
    ticket = index.issue(front[0], front[1], serial, call)
    index.enter_lines(ticket)
    return _put(key, ticket, b"")


cdef int _check_marked(Key key, TicketIndex index, Ticket ticket) except -1:
    """Raise SlowPath if the end of a ticket without its note may have to mark its queue."""
    cdef bytes mark = _get_field(key, ticket.call.marks_key, ticket.queue)
    if mark is None and is_task(index.reply(ticket)):
        raise SlowPath
    return 0


cdef list _delete(Key key, TicketIndex index, tuple front, const Bulk *serials, bint spares_filled):
    """Delete tickets. With `spares_filled`, keep the filled ones and return their serials."""
    cdef dict tickets = index.of_fronts.get(front, {})
    cdef list spared = []
    cdef Ticket ticket
    cdef Py_ssize_t i
    for i in range(serials.size // SERIAL_BYTES):
        ticket = tickets.get(read_big_endian(serials.data + i * SERIAL_BYTES, SERIAL_BYTES))
        if ticket is None:
            continue
        if spares_filled and ticket.state is not _WAITING:
            spared.append(ticket.serial)
        else:
            _begin_step(key, ticket.call.conditions)
            if ticket.state is _UNNOTED:
                _check_marked(key, index, ticket)
            if ticket.state is _UNNOTED or ticket.reply_bytes >= limits.COUNTED_JOB_BYTES:
                _check_receipt(key, ticket)
            key._change(ticket.key, None)
            index.forget(ticket)
    return spared


cdef uint64_t _advance_session(Key key, const Bulk *head) except? 0:
    """Record a front's message in its session's row, and return the session's count of evictions.

    Only the next message of a known session is handled. A repeat, a gap or a restart of the front
    raises SlowPath.
    """
    cdef bytes row_key = key._prefix[:GENERATION_BYTES] + _sessions + head.data[:START_AT]
    cdef bytes row = key._unwritten.get(row_key) or key._rows.get(row_key)
    cdef const unsigned char *session
    cdef uint64_t number = read_big_endian(head.data + NUMBER_AT, 8)
    cdef uint64_t evictions
    if row is None or len(row) != SESSION_BYTES:
        raise SlowPath
    # The row has four numbers of 8 bytes: the front's start, the number of its last message, the
    # count of evictions, and that count before the last message.
    session = row
    evictions = read_big_endian(session + 16, 8)
    if (
        memcmp(session, head.data + START_AT, 8) != 0
        or number <= 1 or number - 1 != read_big_endian(session + 8, 8)
        or read_big_endian(head.data + EVICTIONS_AT, 8) > evictions
    ):
        raise SlowPath
    # The row gets the message's start and number, followed by its count of evictions twice.
    key._change(row_key, head.data[START_AT:EVICTIONS_AT] + row[16:24] * 2)
    return evictions


cdef object _tickets(Key key, const Bulk *args, int count):
    """`_TICKETS head new done back leave [call ...]`: one message of a front.

    Issue the tickets in `new`, delete those whose pops `done` confirms, and cancel those in
    `leave`. The jobs in `back` return to their queues, which only Python does.
    """
    cdef TicketIndex index = key.tickets
    cdef const unsigned char *new = args[NEW].data
    cdef Py_ssize_t issued = 0
    cdef Py_ssize_t at
    cdef uint64_t evictions
    cdef list calls, kept
    cdef tuple front
    if index is None or args[HEAD].size != HEAD_BYTES:
        raise SlowPath
    # The head is no key, but it begins with the bucket as one does. That suffices for `owned`.
    key.move_to_row(&args[HEAD])
    if not key.owned:
        raise SlowPath
    # The index knows a front by the pair of this bucket and the front's node.
    front = read_big_endian(args[HEAD].data, 2), read_big_endian(args[HEAD].data + NODE_AT, 8)
    calls = [index.read(it.data[:it.size]) for it in args[CALLS:count]]
    evictions = _advance_session(key, &args[HEAD])
    try:
        while issued < args[NEW].size // NEW_BYTES:
            at = <Py_ssize_t>read_big_endian(new + SERIAL_BYTES, 2)
            if at >= len(calls):
                raise SlowPath
            _issue(key, index, front, read_big_endian(new, SERIAL_BYTES), calls[at])
            issued = issued + 1
            new = new + NEW_BYTES
            if key.signalled and not serve(key):
                raise SlowPath
        if args[BACK].size:
            raise SlowPath
        _delete(key, index, front, &args[DONE], spares_filled=False)
        kept = _delete(key, index, front, &args[LEAVE], spares_filled=True)
    except SlowPath:
        key.begun = issued, None, None  # Python repeats the deletions, which changes nothing
        raise
    # The message is no repeat, so the count of evictions before it is the present one.
    # `tuple.__new__` avoids the constructor of the named tuple, which is interpreted.
    return tuple.__new__(Answer, (evictions, kept, evictions)) if key.answers else None

register(b"_TICKETS", CALLS, MAX_ARGS, _tickets, keyed=False)
