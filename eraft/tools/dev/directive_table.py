"""The directives of Redis and Valkey, by what `eraft dev` does with each.

A directive is *honoured*, is accepted as *needless* with a remark, or is *refused*, which prevents
the start. `redis_settings.py` looks them up here. A name can match several tables. A refusal then
comes first, unless the value is harmless, and an honoured directive is never needless.
"""

from __future__ import annotations

import difflib
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS

LIVE: Final = (
    *("timeout", "slowlog-log-slower-than", "slowlog-max-len", "tracking-table-max-keys"),
    *map(bytes.decode, CLUSTER_SETTINGS),
)
"""The directives that take effect as by CONFIG SET."""
HONOURED: Final = (
    *LIVE,
    *("port", "bind", "protected-mode", "unixsocket", "unixsocketperm", "unixsocketgroup"),
    *("requirepass", "user", "aclfile", "acl-pubsub-default"),
    *("loglevel", "logfile", "pidfile", "daemonize", "supervised", "include"),
    # These say where and how `redis_data.py` reads the files that a Redis has left.
    *("dir", "dbfilename", "appenddirname", "appendfilename", "aof-load-truncated"),
    *("maxclients", "proto-max-bulk-len", "client-output-buffer-limit"),
)

_NEEDLESS: Final = {
    "eraft writes no RDB or append-only file: it logs each write to disk before it replies": (
        "save appendonly appendfsync no-appendfsync-on-rewrite auto-aof-rewrite-* aof-* rdb-*"
        " rdbchecksum rdbcompression stop-writes-on-bgsave-error shutdown-on-sigint"
        " shutdown-on-sigterm shutdown-timeout"
    ),
    "keys are on disk, and a database gets its size and its policy from `database-sizes`": (
        "maxmemory maxmemory-policy maxmemory-samples maxmemory-eviction-tenacity lfu-decay-time"
        " lfu-log-factor lazyfree-lazy-* activedefrag active-defrag-* activerehashing"
        " active-expire-effort jemalloc-bg-thread disable-thp oom-score-adj oom-score-adj-values"
        " key-memory-histograms import-mode"
    ),
    "eraft uses its own encodings": (
        "*-max-listpack-* *-max-ziplist-* set-max-intset-entries list-compress-depth hash-seed"
        " hll-sparse-max-bytes stream-node-max-* array-slice-size array-sparse-*"
        " sanitize-dump-payload"
    ),
    "this node has no replicas and is in no Redis Cluster": (
        "replicaof slaveof repl-* replica-* slave-* min-replicas-* min-slaves-* masterauth"
        " masteruser primaryauth primaryuser dual-channel-replication-enabled availability-zone"
        " propagation-error-behavior lua-replicate-commands bind-source-addr cluster-*"
        " slot-migration-*"
    ),
    "eraft has one I/O thread at most: see --io-thread": "io-threads io-threads-do-reads",
    "eraft tunes its threads, timers and sockets itself": (
        "hz dynamic-hz *[-_]cpulist tcp-backlog tcp-keepalive"
        " max-new-connections-per-cycle max-new-tls-connections-per-cycle mptcp socket-mark-id"
        " lookahead prefetch-batch-max-size rdma-* vset-force-single-threaded-execution"
    ),
    "eraft uses its own limits: see --client-memory-bytes and --script-time-s": (
        "client-query-buffer-limit maxmemory-clients busy-reply-threshold lua-time-limit"
    ),
    "eraft has its own log, on standard error or in logfile, and its own diagnostics": (
        "syslog-enabled syslog-facility syslog-ident log-format log-timestamp-format"
        " hide-user-data-from-log crash-log-enabled crash-memcheck-enabled always-show-logo"
        " set-proc-title proc-title-template ignore-warnings acllog-max-len commandlog-*"
        " slowlog-entry-max-* latency-monitor-threshold latency-tracking"
        " latency-tracking-info-percentiles watchdog-period"
    ),
    "eraft has no DEBUG, no MODULE, and no CONFIG SET of paths": (
        "enable-debug-command enable-module-command enable-protected-configs"
    ),
    "eraft does not support these options: see docs/reference/commands.md": (
        "locale-collate extended-redis-compatibility stream-idmp-*"
    ),
    "there are always 16 databases": "databases",
    "Redis's TLS settings are ignored; use --client-tls": "tls-*",
}
"""By reason, the names and patterns of directives that are accepted without an effect."""


class Refusal(NamedTuple):
    """The advice for a refused directive, and the values with which it is accepted anyway."""

    way_out: str
    harmless: tuple[bytes, ...] = ()


_REPLICA: Final = Refusal(
    "this node cannot be a replica of a Redis: remove it, and copy that Redis with"
    " `eraft import redis://HOST:PORT --follow`",
    (b"", b"no one"),
)
_QUORUM: Final = Refusal(
    "one node has no replicas to wait for: remove it, or run a cluster with `eraft up`", (b"0",)
)
REFUSED: Final = {
    "replicaof": _REPLICA,
    "slaveof": _REPLICA,
    "min-replicas-to-write": _QUORUM,
    "min-slaves-to-write": _QUORUM,
    "cluster-enabled": Refusal(
        "this node is standalone: remove it, or run a cluster with `eraft cluster start`", (b"no",)
    ),
    "loadmodule": Refusal(
        "eraft loads no modules: remove it; `eraft check-redis` tells whether your data needs one"
    ),
    "rename-command": Refusal(
        "eraft cannot rename commands: forbid one with an ACL rule instead, as in `user default on"
        " >PASSWORD ~* &* +@all -flushall`"
    ),
    "tls-port": Refusal(
        "eraft has its own TLS settings: remove it, and give --client-tls HOST:PORT, --tls-cert,"
        " --tls-key and --tls-ca, with the files that `eraft certs` makes",
        (b"0",),
    ),
    "rdma-port": Refusal("eraft has no RDMA: remove it, and use TCP", (b"0",)),
    "sentinel": Refusal("this is a Sentinel's file: leave it out, as eraft needs no Sentinel"),
}

_REASONS: Final = {name: why for why, names in _NEEDLESS.items() for name in names.split()}


def why_needless(name: str) -> str:
    """Return why a directive needs nothing here, "" if it is not among those."""
    return next((why for pattern, why in _REASONS.items() if fnmatchcase(name, pattern)), "")


def is_known(name: str) -> bool:
    """Return whether the table has a directive."""
    return name in HONOURED or name in REFUSED or bool(why_needless(name))


def misspelt(name: str) -> str:
    """Return the directive that a name resembles, "" if there is none.

    A name that matches a needless pattern is still compared with the refused directives. Otherwise
    `cluster-*` would accept a misspelt `cluster-enabled`.
    """
    if name in HONOURED or name in REFUSED or name in _REASONS:
        return ""
    if why_needless(name):
        return "".join(difflib.get_close_matches(name, REFUSED, 1, 0.9))
    names = [*HONOURED, *REFUSED, *(it for it in _REASONS if "*" not in it)]
    return "".join(difflib.get_close_matches(name, names, 1, 0.8))
