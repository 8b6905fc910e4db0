"""`eraft` as it might be in its next version, for tests of upgrades.

It knows one more version of formats and protocols, which has a new command in the log. A replica
that does not know that command would differ from then on, and be quarantined.
"""

import sys

from eraft import types

types.PROTOCOL += 1

from eraft.cli.main import main  # noqa: E402
from eraft.node.shards import proposing, shard_replica  # noqa: E402
from eraft.node.shards.shard_base import NoReply  # noqa: E402
from eraft.shardkv import entry_executor, handlers  # noqa: E402


def _note(data, args, row_key):
    data.put(row_key, args[2], 0)
    return b"noted"


class _Proposing(proposing.Proposing):
    def maintain(self):
        super().maintain()
        shard, batch = self.replica, self.replica.batch
        if shard.host.table.protocol >= types.PROTOCOL and not batch.full:
            batch.add([b"_NOTE", b"next version", b"%d" % shard.applied])
            batch.enqueue(NoReply(1, shard.turn.now_s))


handlers.WRITES[b"_NOTE"] = _note
entry_executor._KEYED[b"_NOTE"] = (_note, 1)
shard_replica.Proposing = _Proposing

if __name__ == "__main__":
    sys.exit(main())
