"""Write sets, on which the leader executes scripts and transactions before it logs them.

A write set is a layer of changed rows in memory, above the replica's rows. Commands see it as they
will see the keys when the next entry is applied, but the replica itself stays unchanged. So the
leader learns the replies and the writes of a request, and can still refuse it without changing a
key. `node/execution/write_sets.py` runs requests on it.

The *key index* is a table in memory with the row keys and their expiry times. A *ticket* is the
logged form of a blocked command, such as a BRPOP that waits for a push.
"""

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

# A write set serves at most this many tickets. Then it takes no further requests.
SERVED_TICKETS = 256
# The same holds once the replies of these tickets have this size. It is far below the limit of an
# entry, so that the replicas are certain to fill all of them.
SERVED_BYTES = limits.ENTRY_TICKET_BYTES // 16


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
        """The key index before the changes. That of `rows` has only the keys that were used."""
        self.cleared: set[int] = set()
        """The buckets whose keys were all deleted here."""
        self.fast = fast
        """Executes fast-path commands on the same rows."""
        self.fast_bytes = limits.FAST_CALLS_BYTES
        """The work that `fast` may do in a row, before Python checks the limits again."""
        self.tokens: set[bytes] = set()
        """The names of the idempotency tokens that the entry will have."""
        self.large = rows.large
        """The row keys of the large values that were written here."""
        self.expired_ms = 0
        """The latest expiry time of a key that a command has found expired. The log has to reach
        this time even if the request writes nothing, or a later leader could show the key again."""
        self.absences: dict[bytes, int] = {}
        """The result of `note_absences` for the present request."""
        self._served: set[Ticket] = set()
        self._served_bytes = 0

    @property
    def size_bytes(self) -> int:
        """The approximate size of the changed rows."""
        return self.rows.size_hint + self.fast.size_bytes

    @property
    def copy_limit_bytes(self) -> int:
        """The maximum size of the changed rows, beyond the size of the commands themselves.

        A short command such as COPY can make a large row. When replicas apply the entry, their
        memory budget does not count a copied string. So the leader has to limit such copies here.
        """
        return max(self.rows.budget_bytes, limits.LARGEST_VALUE_BYTES + limits.MIB)

    def serve(self) -> bool:
        """Execute the tickets that the last request has made ready, and drop their replies.

        Replicas will fill these tickets right after that request, so later requests must see the
        effect. Return False if that is too much: then no further request may use the write set.
        """
        # `signalled` has the keys that were written while tickets wait for them.
        if self.rows.signalled and self._served_bytes < SERVED_BYTES:
            tag = self.tag
            self.limit_work(limits.APPLY_WORK_BYTES)
            try:
                for ticket in lines.ready(self.rows, self.clock_ms, self._served):
                    self._served.add(ticket)
                    reply_bytes = len(encode_reply(self._execute(ticket)))
                    # Each ticket counts with a minimum size, so this sum also limits their number.
                    self._served_bytes += max(reply_bytes, SERVED_BYTES // SERVED_TICKETS)
                    if self._served_bytes >= SERVED_BYTES:
                        break
            except TurnOver:  # the ticket's command is too much work for one turn
                self._served_bytes = SERVED_BYTES
            self.tag = tag
        return self._served_bytes < SERVED_BYTES

    def _execute(self, ticket: Ticket) -> Reply:
        self.tag = ticket.call.tag
        args = ticket.call.args
        if args[0] in READS:
            return READS[args[0]](self, args)
        return WRITES[args[0]](self, args, codec.data_key(self.prefix, spec_of(args).key_of(args)))

    def notify(self, name: bytes, row_key: bytes) -> None:
        """Count a notification, which can be the only effect of a command.

        A SET whose expiry time has passed notifies, even if it changes no row.
        """
        super().notify(name, row_key)
        self.fast.notifications += 1

    def clear(self, bucket: int) -> None:
        super().clear(bucket)
        self.cleared.add(bucket)
        # Stop using compiled handlers: they would still find the keys in the replica's index.
        self.fast.left_bytes = self.fast_bytes = 0

    def note_absences(self, keys: list[bytes]) -> None:
        """Save since when a transaction's watched keys are absent, before the transaction runs.

        WATCH of a missing key has to notice if that key is created and deleted again. So `absent`
        notes a log index at which the key was missing, and any deletion of the key removes that
        note. The keys of `absent` are row keys that are cut off behind their hash.
        """
        absent = self.rows.key_index.absent
        hashed = (codec.data_key(self.prefix, key)[: layout.NAME_OFFSET] for key in keys)
        self.absences = {it: absent[it] for it in hashed if it in absent}

    def restore_absences(self) -> None:
        """Put back the notes that the transaction has removed, so that it can run again.

        Otherwise its second run would take its own deletions for those of another client.
        """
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
    """The replica's rows, posing as the store beneath a write set. Nothing is written to it."""

    def __init__(self, rows: ReplicaRows) -> None:
        self.overlay = rows
        self.get = rows.get
        self.get_many = rows.get_many
        self.head = rows.head
        self.sliced_scan = rows.sliced_scan
        self.cached = rows.rows


def new_write_set(rows: ReplicaRows, index: int, clock_ms: int) -> WriteSet:
    """Return the write set of the entry at `index`.

    The changes are in memory, and are lost with the write set. They match what replicas will do if
    all earlier entries are applied, and if the entry begins with exactly the commands that were
    executed on the write set.
    """
    above = ReplicaRows(cast(StateStore, _Beneath(rows)), rows.generation)
    above.late_expiries = rows.late_expiries
    above.protocol = rows.protocol
    above.budget_bytes = rows.budget_bytes
    # Assume that there are pages. Otherwise the first page would add a row that records this.
    above.has_pages = True
    above.awaited = rows.awaited
    above.draws = rows.draws
    # The index counts as complete, because `fast` adds each key to it before using that key.
    above.key_index.cursor = None
    above.key_index.absent = rows.key_index.absent  # a deletion on the write set counts at once
    data = WriteSet(above, fast_calls.FastCalls(above, rows, index, clock_ms), rows.key_index)
    data.begin(index, clock_ms)
    return data
