"""The keys whose rows a command will read, as its declaration tells before it is executed.

The node uses them to fetch rows ahead of the command: see `node/shards/lookahead.py` and
`node/execution/reading.py`.
"""

from eraft.shardkv import batches, eviction, transactions, watching
from eraft.shardkv.command_table.specs import ALL_COMMANDS, INTERNAL, Kind
from eraft.shardkv.command_table.validation import keys_of
from eraft.shardkv.tickets import calls, messages, takes

_WITHOUT_OLD_ROW = ("OW", "RM")
"""The flags of Redis's key specifications for overwriting and removing a key. Such a command needs
no old row: the key index, a table in memory with all keys and their expiry times, is enough."""


def keys_read(
    args: list[bytes], answers: bool, tag: bytes = b"", measured: tuple[bytes, ...] = ()
) -> list[bytes]:
    """Return the keys whose rows a command needs. It is either admitted or from the log.

    Args:
        args: The command. It may be a batch or a transaction, which contains others.
        answers: Whether this replica makes the reply. If not, it skips the reads in the log, except
            those whose replies all replicas have to weigh.
        tag: The tag of the database. The declared keys of a script still lack it. The other keys of
            a script are not known.
        measured: The tags of the databases whose size is tracked. In these, each write needs the
            size of the old row.
    """
    name = args[0]
    if name == batches.BATCH:  # each replica keeps its replies
        parts = transactions.split(args[-1])
        return [key for part in parts for key in keys_read(part, True, measured=measured)]
    if name == eviction.DISCARD:
        return args[1:2]
    # `_TICKETS` asks for tickets. Each of its *calls* is a tag and a blocking command.
    if name == messages.TICKETS:
        commands = (calls.split(call)[1] for call in args[messages.CALLS_AT :])
        return [key for part in commands for key in keys_read(part, True, measured=measured)]
    # `_TAKE` wraps the pop of a script, so that the popped job gets a ticket.
    if name == takes.TAKE:
        return keys_read(args[takes.WRITE_AT :], True, measured=measured)
    # These wrap a client's commands, which are their last argument. All replicas weigh the replies
    # within `_EXEC_VALUE`, so all of them execute its reads.
    if name in INTERNAL:
        is_transaction = name in (*transactions.LOGGED, transactions.READ)
        keys = watching.watched_keys(args[2]) if is_transaction else []
        for part in transactions.split(args[-1]):
            keys += keys_read(part, answers or name == transactions.EXEC_VALUE, tag, measured)
        return keys
    spec = ALL_COMMANDS.get(name)
    if spec is not None and spec.kind is Kind.SCRIPT:
        return [tag + key for key in keys_of(spec, args)]
    if spec is None or spec.kind is Kind.ONCE or not spec.syntax.has_keys:
        return []
    if spec.kind is Kind.READ:
        return spec.syntax.keys(args) if answers else []
    # The subscripts pick the first flag of the first key. `copies` says that the command reads
    # whole old values in any case.
    if spec.copies is True or spec.uses_of_keys(args)[0][0] not in _WITHOUT_OLD_ROW:
        return spec.syntax.keys(args)
    return [it for it in spec.syntax.keys(args) if it.startswith(measured)] if measured else []
