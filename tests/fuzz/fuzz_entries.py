"""Fuzz target for log entries: compiled handlers against the commands' Python functions."""

from collections.abc import Callable
from types import ModuleType
from typing import Any, Final

from eraft._core.client import resp
from eraft._core.kv import apply as compiled
from eraft._pure.kv import apply as pure
from eraft.storage import rows as layout
from eraft.types import BUCKETS
from tests.fuzz.client_commands import EXAMPLES, canonical, command_table
from tests.fuzz.inputs import Target, number, steps
from tests.fuzz.oracle import Raised, invoke, same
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
_BUCKET: Final = b"15495"
"""The bucket of the key `a`. The replica serves no other one."""


class _Replica:
    """The state machine of one twin."""

    def __init__(self, machine: ModuleType, storage: ModuleType, impl: ModuleType) -> None:
        self._rows = storage.ReplicaRows(storage.MemoryStore(), 1)
        self._machine = machine.ShardStateMachine(self._rows)
        self._not_owned = machine.NotOwned
        self._resp = impl.resp
        self._index = 0
        self._now_ms = _START_MS
        self.apply(canonical(b"_OWN 1 %b %b" % (_BUCKET, _BUCKET)))

    def apply(self, commands: bytes) -> Any:
        """Apply an entry, and return its replies and the digest of the rows."""
        replies: list[Any] = []
        self._index += 1
        payload = self._now_ms.to_bytes(8, "little") + commands
        self._machine.apply(self._rows, self._index, 1, payload, replies)
        replies = [it.args if isinstance(it, self._not_owned) else it for it in replies]
        return self._resp.encode(replies, 0, len(replies), 3), self._rows.digest

    def advance(self, time_ms: int) -> Any:
        """Move the clock, and delete the keys that have expired."""
        self._now_ms += time_ms
        due = self._machine.due(self._now_ms, 10)
        return due, self.apply(self._resp.encode(due, 0, len(due), 2))

    def flush(self) -> None:
        """Write the rows to the store."""
        self._rows.write()


def _admit(replicas: list[_Replica], text: bytes) -> None:
    """Apply the writes that the parser admits to the fast path."""
    batch = resp.WriteBatch(layout.prefix(1, layout.DATA), _LIMIT)
    batch.large_rows = set()
    parser = resp.Parser(command_table(resp), _ADMIT, [None, batch], *[_LIMIT] * 4)
    parser.admits_multi = True
    parser.feed(canonical(text))
    while parser.parse(False):
        pass
    same(replicas, _Replica.apply, batch.take(0)[pure.COMMANDS_OFFSET :])


def _decode(_: list[_Replica], payload: bytes) -> None:
    """Read the commands of a payload that may be damaged."""
    codecs, errors, offset = (compiled, pure), ("InvariantViolation",), 0
    same(codecs, invoke, "timestamp", payload, errors=errors)
    while not isinstance(
        found := same(codecs, invoke, "read_command", payload, offset, errors=errors), Raised
    ):
        offset = found[1]


_ACTIONS: Final[dict[bytes, Callable[[list[_Replica], bytes], object]]] = {
    b"c": _admit,
    b"t": lambda replicas, text: same(replicas, _Replica.advance, number(text) % 2**36),
    b"w": lambda replicas, _: same(replicas, _Replica.flush),
    b"r": _decode,
}


def check(data: bytes) -> None:
    replicas = [_Replica(*modules) for modules in _MODULES]
    for action, argument in steps(data, _ACTIONS):
        action(replicas, argument)


TARGET: Final = Target(
    check,
    [
        *(b"|~cSET {a}x 1 PX 900;%b|~w|~t1000|~c%b" % (call, call) for call in EXAMPLES),
        b"|~cMULTI;SET a 1;INCRBY a 999999999999999999;APPEND a 0;INCR a;EXEC",
        b"|~cERAFT.ONCE a token INCRBY a 5;ERAFT.ONCE a token INCRBY a 5;ERAFT.ONCE a token DEL a",
        b"|~cSET a *16350;APPEND a *1024|~w|~cAPPEND a x;GETDEL a",
        b"|~r" + canonical(b"SET a 1;DEL a b"),
    ],
)
