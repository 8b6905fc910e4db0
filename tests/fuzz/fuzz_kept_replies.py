"""Fuzz target for replies in the form in which they are relayed and cached."""

from types import ModuleType
from typing import Any, Final

from eraft._core.wire import reply as compiled_reply
from eraft._core.wire import reply_codec as compiled
from eraft._pure.wire import reply as pure_reply
from eraft._pure.wire import reply_codec as pure
from eraft.errors import ProtocolError
from tests.fuzz.inputs import Target
from tests.fuzz.oracle import same

_TWINS: Final = (compiled, compiled_reply), (pure, pure_reply)
_MAX_LINES: Final = 200
"""The twins give up at different depths, both beyond this one."""


def _recode(twin: tuple[ModuleType, ModuleType], kept: bytes) -> Any:
    """Return a reply as it is kept and in both protocols, None if it is malformed."""
    codec, resp = twin
    try:
        reply = codec.decode(kept)
    except ProtocolError:  # each twin has its own words
        return None
    return codec.encode(reply), [resp.encode([reply], 0, 1, it) for it in (2, 3)]


def check(data: bytes) -> None:
    kept = data.replace(b" ", b"\r\n")
    if kept.count(b"\r\n") > _MAX_LINES:
        _recode(_TWINS[0], kept)
    else:
        same(_TWINS, _recode, kept)


TARGET: Final = Target(
    check,
    [
        b"*4 +OK +QUEUED -ERR _ ",
        b"*3 :1 :-9223372036854775808 :18446744073709551616 ",
        b"*5 ,1.5 ,-inf ,1e300 #t #f ",
        b"*3 $5 value $0  =6 txt:ab ",
        b"*2 *-1 *1 *0 ",
        b"*2 *-17 $01 a ",
        b"%2 $1 a :1 +b ~1 $1 c ",
        b"&1 *2 $1 a ,2 ",
        b"@1 *2 $1 a *-1 ",
    ],
)
