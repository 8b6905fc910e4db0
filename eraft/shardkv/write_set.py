"""The write set of the next entry: its changes to the rows, while the leader still makes it."""

from typing import cast

from eraft import limits
from eraft._impl import fast_calls, key_index
from eraft._impl import row_codec as codec
from eraft.shardkv.command_table.specs import spec_of
from eraft.shardkv.handlers import READS, WRITES
from eraft.shardkv.tickets import lines
from eraft.shardkv.tickets.records import Ticket
from eraft.shardkv.tickets.ticket_table import encode_reply
from eraft.shardkv.types.keyspace import Data, Reply, TurnOver
from eraft.shardkv.types.value_types import extent_of
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows, StateStore

SERVED_TICKETS = 256  # on one write set
SERVED_BYTES = limits.ENTRY_TICKET_BYTES // 16  # of their replies: replicas fill all of these


class WriteSet(Data):
    """The keys as commands of the next entry see and change them."""

    __slots__ = (
        "_served",
        "_served_bytes",
        "absences",
        "cleared",
        "expired_ms",
        "fast",
        "fast_bytes",
        "large",
        "replica_index",
        "rows",
        "tokens",
    )

    def __init__(
        self, rows: ReplicaRows, fast: fast_calls.FastCalls, replica_index: key_index.KeyIndex
    ) -> None:
        super().__init__(rows)
        self.rows = rows
        self.replica_index = replica_index
        """The keys before the changes. The index of `rows` has only those that were used here."""
        self.cleared: set[int] = set()
        """The buckets whose keys were all deleted here."""
        self.fast = fast
        """Executes fast-path commands on the same rows."""
        self.fast_bytes = limits.FAST_CALLS_BYTES
        """The work that it may do at a time."""
        self.tokens: set[bytes] = set()
        """The names of the idempotency tokens that the entry will have."""
        self.large = rows.large
        """The row keys of the large values that were written here."""
        self.expired_ms = 0
        """The latest expiry time of a key that a command has found expired."""
        self.absences: dict[bytes, int] = {}
        """Those that `note_absences` has noted for the present request."""
        self._served: set[Ticket] = set()
        self._served_bytes = 0

    @property
    def size_bytes(self) -> int:
        """The approximate size of the changed rows."""
        return self.rows.size_hint + self.fast.size_bytes

    @property
    def copy_limit_bytes(self) -> int:
        """By how much the changed rows may exceed the commands that change them.

        A short command can copy a large string, which the budget does not count when it is applied.
        """
        return max(self.rows.budget_bytes, limits.LARGEST_VALUE_BYTES + limits.MIB)

    def serve(self) -> bool:
        """Execute the tickets that replicas will fill behind the last request, without a reply.

        Return False if that is too much: then no further request may use the write set.
        """
        if self.rows.signalled and self._served_bytes < SERVED_BYTES:
            tag = self.tag
            self.limit_work(limits.APPLY_WORK_BYTES)
            try:
                for ticket in lines.ready(self.rows, self.clock_ms, self._served):
                    self._served.add(ticket)
                    reply_bytes = len(encode_reply(self._execute(ticket)))
                    self._served_bytes += max(reply_bytes, SERVED_BYTES // SERVED_TICKETS)
                    if self._served_bytes >= SERVED_BYTES:
                        break
            except TurnOver:
                self._served_bytes = SERVED_BYTES
            self.tag = tag
        return self._served_bytes < SERVED_BYTES

    def _execute(self, ticket: Ticket) -> Reply:
        self.tag, args = ticket.call.tag, ticket.call.args
        if args[0] in READS:
            return READS[args[0]](self, args)
        return WRITES[args[0]](self, args, codec.data_key(self.prefix, spec_of(args).key_of(args)))

    def notify(self, name: bytes, row_key: bytes) -> None:
        """Count a notification. A SET whose time has passed has some, even if it changes no row."""
        super().notify(name, row_key)
        self.fast.notifications += 1

    def clear(self, bucket: int) -> None:
        super().clear(bucket)
        self.cleared.add(bucket)
        self.fast.left_bytes = self.fast_bytes = 0  # it would find the keys in the replica's index

    def note_absences(self, keys: list[bytes]) -> None:
        """Remember since when the watched keys of the transaction that begins are absent."""
        absent = self.rows.key_index.absent
        hashed = (codec.data_key(self.prefix, key)[: layout.NAME_OFFSET] for key in keys)
        self.absences = {it: absent[it] for it in hashed if it in absent}

    def restore_absences(self) -> None:
        """Forget that this transaction has deleted its watched keys, as it is to run again."""
        self.rows.key_index.absent.update(self.absences)

    def size_of(self, row_key: bytes) -> int:
        """Return the size of a value that exists, as `cost.SizeOf` does."""
        return extent_of(self._known(row_key)).size_bytes

    def lives(self, expiry_ms: int) -> bool:
        if expiry_ms == 0 or expiry_ms > self.clock_ms:
            return True
        self.expired_ms = max(self.expired_ms, expiry_ms)
        return False


class _Beneath:
    """The present rows, in the place of a store. Nothing is written to it."""

    def __init__(self, rows: ReplicaRows) -> None:
        self.overlay = rows
        self.get, self.get_many, self.head = rows.get, rows.get_many, rows.head
        self.sliced_scan = rows.sliced_scan
        self.cached = rows.rows


def new_write_set(rows: ReplicaRows, index: int, clock_ms: int) -> WriteSet:
    """Return the write set of the entry at `index`.

    The changes are in memory, and lost with the write set. They are right if all earlier entries
    are applied, and if the entry has the commands that were executed on the write set, from its
    beginning.
    """
    above = ReplicaRows(cast(StateStore, _Beneath(rows)), rows.generation)
    above.late_expiries = rows.late_expiries
    above.protocol, above.budget_bytes = rows.protocol, rows.budget_bytes
    above.has_pages, above.awaited, above.draws = True, rows.awaited, rows.draws
    above.key_index.cursor = None  # `fast` lets it know the keys that it uses
    above.key_index.absent = rows.key_index.absent  # a deletion on the write set counts at once
    data = WriteSet(above, fast_calls.FastCalls(above, rows, index, clock_ms), rows.key_index)
    data.begin(index, clock_ms)
    return data
