"""A bug for real nodes that have this directory on their PYTHONPATH.

SETBIT raises before its change if the offset is 1, and after it if that is 2.
"""

from eraft.shardkv.handlers import ALL_COMMANDS

_SPEC = ALL_COMMANDS[b"SETBIT"]
_function = _SPEC.function


def _with_bug(data, key, offset, value):
    if offset == 1:
        raise KeyError("before")
    reply = _function(data, key, offset, value)
    if offset == 2:
        raise KeyError("after")
    return reply


_SPEC.function = _with_bug
