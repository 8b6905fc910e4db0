"""Fuzz target for log entries: compiled handlers against the commands' Python functions."""

from collections.abc import Callable
from typing import Final

from eraft._core.kv import apply as compiled
from eraft._pure.kv import apply as pure
from tests.fuzz.client_commands import EXAMPLES, canonical
from tests.fuzz.inputs import Target, number, steps
from tests.fuzz.oracle import Raised, invoke, same
from tests.fuzz.replicas import Replica, admitted, twin_replicas

_BUCKET: Final = 15495
"""The bucket of the key `a`. The replica serves no other one."""


def _decode(_: list[Replica], payload: bytes) -> None:
    """Read the commands of a payload that may be damaged."""
    codecs, errors, offset = (compiled, pure), ("InvariantViolation",), 0
    same(codecs, invoke, "timestamp", payload, errors=errors)
    while not isinstance(
        found := same(codecs, invoke, "read_command", payload, offset, errors=errors), Raised
    ):
        offset = found[1]


_ACTIONS: Final[dict[bytes, Callable[[list[Replica], bytes], object]]] = {
    b"c": lambda replicas, text: same(replicas, Replica.apply, admitted(text)),
    b"t": lambda replicas, text: same(replicas, Replica.advance, number(text) % 2**36),
    b"w": lambda replicas, _: same(replicas, Replica.flush),
    b"r": _decode,
}


def check(data: bytes) -> None:
    replicas = twin_replicas(_BUCKET)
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
