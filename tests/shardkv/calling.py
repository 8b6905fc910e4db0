"""The calls of a script on the rows of a replica."""

from types import SimpleNamespace

from eraft.metaserver.users import User
from eraft.node.shards.script_calls import ScriptCalls
from eraft.shardkv.permissions import Permissions
from eraft.shardkv.write_set import new_write_set
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import PROTOCOL

BUCKET = 7629
"""That of all keys."""
FAST_COMMANDS = Permissions(User(commands=("+@all",), keys=("~*",)), PROTOCOL).fast_commands
ANYBODY = SimpleNamespace(authorize=lambda spec, args: None)


def calls_on(rows: ReplicaRows, index: int, clock_ms: int, *, is_fast: bool) -> ScriptCalls:
    calls = ScriptCalls(new_write_set(rows, index, clock_ms), BUCKET, int)
    calls.caller = ANYBODY
    calls.fast_path_commands = FAST_COMMANDS if is_fast else None
    return calls
