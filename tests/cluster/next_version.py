"""`eraft` as it might be in its next version, for tests of upgrades.

It knows one more version of formats and protocols, which has a new command in the log. A replica
that does not know that command would differ from then on, and be quarantined.
"""

import sys

from eraft import types

types.PROTOCOL += 1

from eraft.cli.main import main  # noqa: E402
from eraft.node.shards.shard_base import NoReply  # noqa: E402
from eraft.node.ticking import Ticking  # noqa: E402
from eraft.shardkv import entry_executor, handlers  # noqa: E402


def _note(data, args, row_key):
    data.put(row_key, args[2], 0)
    return b"noted"


def _tick_and_note(ticking, tick=Ticking.tick):
    tick(ticking)
    for shard in ticking._replicas.values():
        is_next = shard.host.table.protocol >= types.PROTOCOL
        if is_next and shard.gid and shard.serving and not shard.batch.full:
            shard.batch.add([b"_NOTE", b"next version", b"%d" % shard.applied])
            shard.batch.enqueue(NoReply(1, shard.turn.now_s))


handlers.WRITES[b"_NOTE"] = _note
entry_executor._KEYED[b"_NOTE"] = (_note, 1)
Ticking.tick = _tick_and_note  # the replicas are compiled, and cannot be patched

if __name__ == "__main__":
    sys.exit(main())
