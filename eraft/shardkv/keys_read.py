"""The keys whose rows a command reads, as its declaration tells before it is executed."""

from eraft.shardkv import batches, eviction, transactions, watching
from eraft.shardkv.command_table.specs import ALL_COMMANDS, INTERNAL, Kind
from eraft.shardkv.command_table.validation import keys_of
from eraft.shardkv.tickets import calls, messages, takes

_WITHOUT_OLD_ROW = ("OW", "RM")
"""To overwrite or remove a key, the index of keys is enough."""


def keys_read(
    args: list[bytes], answers: bool, tag: bytes = b"", measured: tuple[bytes, ...] = ()
) -> list[bytes]:
    """Return the keys whose rows an admitted command needs, or one of the log.

    The reads in the log are only executed by the replica that `answers`, unless all have to weigh
    their replies. Of a script only the declared keys are known, and these still lack the `tag` of
    their database. In the databases whose tags are `measured`, each write needs the size of the old
    row.
    """
    name = args[0]
    if name == batches.BATCH:  # each replica keeps its replies
        parts = transactions.split(args[-1])
        return [key for part in parts for key in keys_read(part, True, measured=measured)]
    if name == eviction.DISCARD:
        return args[1:2]
    if name == messages.TICKETS:
        commands = (calls.split(call)[1] for call in args[messages.CALLS_AT :])
        return [key for part in commands for key in keys_read(part, True, measured=measured)]
    if name == takes.TAKE:
        return keys_read(args[takes.WRITE_AT :], True, measured=measured)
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
    if spec.copies is True or spec.uses_of_keys(args)[0][0] not in _WITHOUT_OLD_ROW:
        return spec.syntax.keys(args)
    return [it for it in spec.syntax.keys(args) if it.startswith(measured)] if measured else []
