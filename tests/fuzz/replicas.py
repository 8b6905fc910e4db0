"""The state machines of both twins, and a parser that makes their entries."""

from types import ModuleType
from typing import Any, Final

from eraft._core.client import resp
from eraft._pure.kv.apply import COMMANDS_OFFSET
from eraft._shared import pending_replies
from eraft.storage import rows as layout
from eraft.types import BUCKETS
from tests.fuzz.client_commands import canonical, command_table
from tests.fuzz.twins import both

_MODULES: Final = list(
    zip(
        both("eraft.shardkv.shard_state_machine"),
        both("eraft.storage.replica_rows"),
        both("eraft._impl"),
        strict=True,
    )
)
_ADMIT: Final = bytearray(b"\1") * BUCKETS
_LIMIT: Final = 2**20
"""For all limits of the parser. No input reaches it."""
_START_MS: Final = 1_700_000_000_000


class Replica:
    """The state machine of one twin, which serves one bucket."""

    def __init__(
        self, bucket: int, machine: ModuleType, storage: ModuleType, impl: ModuleType
    ) -> None:
        self.rows = storage.ReplicaRows(storage.MemoryStore(), 1)
        self.machine = machine.ShardStateMachine(self.rows)
        self._not_owned = machine.NotOwned
        self.impl = impl
        self.counts = pending_replies.Counts()
        self._index = 0
        self.now_ms = _START_MS
        self.apply(canonical(b"_OWN 1 %d %d" % (bucket, bucket)))

    def apply(self, commands: bytes) -> Any:
        """Apply an entry, and return its replies and the digest of the rows."""
        replies: list[Any] = []
        self._index += 1
        payload = self.now_ms.to_bytes(8, "little") + commands
        self.machine.apply(self.rows, self._index, 1, payload, replies)
        replies = [it.args if isinstance(it, self._not_owned) else it for it in replies]
        return self.impl.resp.encode(replies, 0, len(replies), 3), self.rows.digest

    def advance(self, time_ms: int) -> Any:
        """Move the clock, and delete the keys that have expired."""
        self.now_ms += time_ms
        due = self.machine.due(self.now_ms, 10)
        return due, self.apply(self.impl.resp.encode(due, 0, len(due), 2))

    def flush(self) -> None:
        """Write the rows to the store."""
        self.rows.write()


def twin_replicas(bucket: int) -> list[Replica]:
    """Return a compiled replica and its twin."""
    return [Replica(bucket, *modules) for modules in _MODULES]


def admitted(text: bytes, tag: bytes = b"") -> bytes:
    """Return the writes that the parser admits to the fast path; with a tag also the reads."""
    batch = resp.WriteBatch(layout.prefix(1, layout.DATA), _LIMIT)
    batch.large_rows = set()
    parser = resp.Parser(command_table(resp), _ADMIT, [None, batch], *[_LIMIT] * 4)
    parser.admits_multi, parser.tag, parser.relayed = True, tag, (batch, batch)
    if tag:  # it stays empty, so no command waits for those of the last call
        parser.replies = pending_replies.Queue(resp, print, print, print, print)
    parser.feed(canonical(text))
    while parser.parse(False):
        pass
    return batch.take(0)[COMMANDS_OFFSET:]
