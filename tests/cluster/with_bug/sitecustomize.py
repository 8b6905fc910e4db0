"""A bug for real nodes that have this directory on their PYTHONPATH.

PFADD raises before its change if the element is 1, and after it if that is 2.
It is a bounded command, so its transaction reaches the log without a run on a write set.
"""

from eraft.shardkv.handlers import ALL_COMMANDS

_SPEC = ALL_COMMANDS[b"PFADD"]
_function = _SPEC.function


def _with_bug(data, key, elements):
    if elements == [b"1"]:
        raise KeyError("before")
    reply = _function(data, key, elements)
    if elements == [b"2"]:
        raise KeyError("after")
    return reply


_SPEC.function = _with_bug
