"""The commands of Redis and Valkey that eraft does not have, each with advice on what to do.

`validation.py` appends the advice to Redis's error for an unknown command. Redis's own words stay
in front, because clients look for them.
"""

from typing import Final

# Each pair has the names of some commands, separated by blanks, and the advice for them.
MISSING: Final = (
    (
        "MOVE SWAPDB",
        "databases can be in different Raft groups; use DUMP and RESTORE, or one database",
    ),
    ("MIGRATE RESTORE-ASKING", "use DUMP and RESTORE, or `eraft import` and `eraft export`"),
    (
        "PSYNC SYNC REPLCONF",
        "no replica of Redis can follow; `eraft export --rdb FILE` writes a dump",
    ),
    (
        "REPLICAOF SLAVEOF CLIENT|IMPORT-SOURCE",
        "Raft chooses the leaders; to follow a Redis, use `eraft import --follow`",
    ),
    (
        "FAILOVER CLUSTER|FAILOVER",
        "Raft chooses the leaders; a node that is stopped hands its groups over",
    ),
    (
        "SAVE BGSAVE LASTSAVE BGREWRITEAOF",
        "each write is on disk before its reply, and stays there if `appendonly` is yes. For a"
        " backup, run `eraft backup create DIR`; for a dump, `eraft export --rdb dump.rdb`",
    ),
    ("SHUTDOWN", "send SIGTERM to the node"),
    ("MODULE|LOAD MODULE|LOADEX MODULE|UNLOAD", "there are no modules; use Lua functions"),
    (
        "DEBUG PFDEBUG PFSELFTEST SCRIPT|DEBUG LOLWUT",
        "it is about the insides of Redis; see INFO and `eraft status`",
    ),
    ("SCRIPT|SHOW", "keep the text in the application, or use FUNCTION LIST WITHCODE"),
    (
        "MEMORY|MALLOC-STATS MEMORY|PURGE",
        "the data are on disk; see MEMORY STATS and `eraft status`",
    ),
    ("LATENCY|GRAPH COMMANDLOG", "see SLOWLOG and LATENCY HISTOGRAM"),
    ("CLIENT|CAPA", "in standalone mode every node takes all commands, so none redirects"),
    ("CLUSTERSCAN", "use SCAN at each master"),
    (
        "CLUSTER|MEET CLUSTER|FORGET CLUSTER|REPLICATE CLUSTER|RESET CLUSTER|SAVECONFIG"
        " CLUSTER|BUMPEPOCH CLUSTER|SET-CONFIG-EPOCH CLUSTER|COUNT-FAILURE-REPORTS",
        "the metaserver keeps the members; see `eraft machine` and `eraft meta`",
    ),
    (
        "CLUSTER|ADDSLOTS CLUSTER|ADDSLOTSRANGE CLUSTER|DELSLOTS CLUSTER|DELSLOTSRANGE"
        " CLUSTER|FLUSHSLOTS CLUSTER|SETSLOT CLUSTER|MIGRATESLOTS CLUSTER|GETSLOTMIGRATIONS"
        " CLUSTER|CANCELSLOTMIGRATIONS CLUSTER|SYNCSLOTS CLUSTER|SLOT-STATS",
        "the metaserver moves the slots; see `eraft meta`",
    ),
    ("CLUSTER|FLUSHSLOT", "use CLUSTER GETKEYSINSLOT and UNLINK"),
)
WAY_OUT: Final = {
    name.encode(): way_out.encode() for names, way_out in MISSING for name in names.split()
}
"""The advice for each command, by its full name in upper case."""
