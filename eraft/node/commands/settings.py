"""The settings of CONFIG GET and CONFIG SET, by the names of Redis.

A change lasts until the node restarts. Some settings change how the node works. Many others are
accepted because tools set them, and have no effect. Where a value would promise something that
eraft does not do, only the value that describes eraft is accepted.

`config_subcommands.py` has the commands. The settings of the whole cluster are only checked here,
as the metaserver keeps their values.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

from eraft import limits
from eraft._impl import resp
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS
from eraft.metaserver.setting_values import (
    InvalidValue,
    Read,
    number,
    one_of,
    output_limits,
    shown,
    yes_or_no,
)
from eraft.node.commands.error_texts import error
from eraft.node.options import SETTINGS, NodeOptions
from eraft.node.session.reply_queue import output_limit_bytes
from eraft.node.turn import Turn
from eraft.types import split_address

_INT_MAX: Final = 2**31 - 1
_UINT_MAX: Final = 2**32 - 1
_NO_EVICTION: Final = (
    b"each database has a size and a policy of its own: CONFIG SET database-sizes 1=2gb:allkeys"
)
_NO_DUMPS: Final = b"there are no dumps: each write is in the log on disk before its reply"
_LOGGED: Final = b"each write is in the log on disk before its reply"
_TEMPORARY: Final = b"there are no dumps, and the data is temporary: `appendonly yes` keeps it"
_REPLICATED: Final = b"each write is on a majority of the group's nodes before its reply"

_LOG_LEVELS: Final = {
    b"debug": logging.DEBUG,
    b"verbose": logging.DEBUG,
    b"notice": logging.INFO,
    b"warning": logging.WARNING,
}
_ELSEWHERE: Final = {
    b"requirepass": b"all nodes have the same users: ACL SETUSER default >password sets a password"
}
"""Parameters that are not settings of a node, and how each is changed instead."""


@dataclass(slots=True, frozen=True)
class _Setting:
    """A setting with its value at the start."""

    value: bytes
    read: Read = bytes
    why: bytes = b""
    """Why the setting accepts no other value, empty if it does."""
    alias: bytes = b""
    """The name in earlier versions of Redis."""


_size = number(memory=True)
_int = number(-_INT_MAX - 1, _INT_MAX)
_count = number(0, _INT_MAX)
_positive = number(1, _INT_MAX)

_TAKEN: Final = {
    # Encodings of values in memory
    b"hash-max-listpack-entries": _Setting(b"512", number(), alias=b"hash-max-ziplist-entries"),
    b"hash-max-listpack-value": _Setting(b"64", _size, alias=b"hash-max-ziplist-value"),
    b"hll-sparse-max-bytes": _Setting(b"3000", _size),
    b"list-compress-depth": _Setting(b"0", _count),
    b"list-max-listpack-size": _Setting(b"-2", _int, alias=b"list-max-ziplist-size"),
    b"set-max-intset-entries": _Setting(b"512", number()),
    b"stream-node-max-bytes": _Setting(b"4096", _size),
    b"stream-node-max-entries": _Setting(b"100", number()),
    b"zset-max-listpack-entries": _Setting(b"128", number(), alias=b"zset-max-ziplist-entries"),
    b"zset-max-listpack-value": _Setting(b"64", _size, alias=b"zset-max-ziplist-value"),
    # Background work
    b"active-expire-effort": _Setting(b"1", number(1, 10)),
    b"activerehashing": _Setting(b"yes", yes_or_no),
    b"busy-reply-threshold": _Setting(b"5000", number(), alias=b"lua-time-limit"),
    b"dynamic-hz": _Setting(b"yes", yes_or_no),
    b"latency-tracking": _Setting(b"yes", yes_or_no),
    b"lazyfree-lazy-eviction": _Setting(b"no", yes_or_no),
    b"lazyfree-lazy-expire": _Setting(b"no", yes_or_no),
    b"lazyfree-lazy-server-del": _Setting(b"no", yes_or_no),
    b"lazyfree-lazy-user-del": _Setting(b"no", yes_or_no),
    b"lazyfree-lazy-user-flush": _Setting(b"no", yes_or_no),
    b"sanitize-dump-payload": _Setting(b"no", one_of(b"no", b"yes", b"clients")),
    # Persistence
    b"aof-load-truncated": _Setting(b"yes", yes_or_no),
    b"aof-rewrite-incremental-fsync": _Setting(b"yes", yes_or_no),
    b"aof-use-rdb-preamble": _Setting(b"yes", yes_or_no),
    b"auto-aof-rewrite-min-size": _Setting(b"67108864", _size),
    b"auto-aof-rewrite-percentage": _Setting(b"100", _count),
    b"no-appendfsync-on-rewrite": _Setting(b"no", yes_or_no),
    b"rdb-save-incremental-fsync": _Setting(b"yes", yes_or_no),
    b"rdbcompression": _Setting(b"yes", yes_or_no),
    b"stop-writes-on-bgsave-error": _Setting(b"yes", yes_or_no),
    # Replication
    b"repl-backlog-size": _Setting(b"1048576", number(1, memory=True)),
    b"repl-backlog-ttl": _Setting(b"3600", number()),
    b"repl-disable-tcp-nodelay": _Setting(b"no", yes_or_no),
    b"repl-diskless-load": _Setting(b"disabled", one_of(b"disabled", b"on-empty-db", b"swapdb")),
    b"repl-diskless-sync": _Setting(b"yes", yes_or_no),
    b"repl-diskless-sync-delay": _Setting(b"5", _count),
    b"repl-ping-replica-period": _Setting(b"10", _positive, alias=b"repl-ping-slave-period"),
    b"repl-timeout": _Setting(b"60", _positive),
}
"""Settings that are accepted without any effect, with the defaults of Redis."""
_SHARED: Final = {name: _Setting(b"", it.read) for name, it in CLUSTER_SETTINGS.items()}
"""The settings of the whole cluster. The metaserver keeps them, so `Settings` only checks them."""


def _own(options: NodeOptions, client_address: str) -> dict[bytes, _Setting]:
    """Return the settings that describe eraft, other than the fields of `NodeOptions`."""
    host, port = split_address(client_address)
    read_output = output_limits(output_limit_bytes(options.client_memory_bytes))
    return {
        b"bind": _fixed(host),
        b"cluster-enabled": _fixed(True),
        b"databases": _fixed(1),
        b"hz": _fixed(max(1, round(1 / options.tick_s))),
        b"io-threads": _fixed(1),
        b"port": _fixed(port),
        b"tcp-keepalive": _fixed(limits.KEEPALIVE_S),
        b"activedefrag": _Setting(b"no", yes_or_no, b"there is nothing to defragment"),
        b"appendfsync": _Setting(b"always", one_of(b"everysec", b"always", b"no"), _LOGGED),
        b"client-output-buffer-limit": _Setting(read_output(b""), read_output),
        b"cluster-require-full-coverage": _Setting(
            b"no", yes_or_no, b"the slots that have a leader are served"
        ),
        b"latency-monitor-threshold": _Setting(
            b"0", number(), b"there are no latency events: see SLOWLOG and LATENCY HISTOGRAM"
        ),
        b"loglevel": _Setting(b"notice", one_of(*_LOG_LEVELS)),
        b"maxmemory": _Setting(b"0", _size, _NO_EVICTION),
        b"maxmemory-policy": _Setting(b"noeviction", bytes.lower, _NO_EVICTION),
        b"min-replicas-to-write": _Setting(b"0", _count, _REPLICATED, alias=b"min-slaves-to-write"),
        b"slowlog-log-slower-than": _Setting(b"%d" % (limits.SLOW_COMMAND_S * 1e6), number(-1)),
        b"slowlog-max-len": _Setting(
            b"%d" % limits.SLOW_COMMANDS, number(0, limits.SLOW_COMMANDS_MAX)
        ),
        b"timeout": _Setting(b"0", _count),
        b"tracking-table-max-keys": _Setting(b"%d" % limits.TRACKED_KEYS, number()),
    }


def _of_persistence(*, is_temporary: bool) -> dict[bytes, _Setting]:
    if is_temporary:
        return {b"appendonly": _Setting(b"no", yes_or_no), b"save": _Setting(b"", why=_TEMPORARY)}
    return {
        b"appendonly": _Setting(b"yes", yes_or_no, _LOGGED),
        b"save": _Setting(b"", why=_NO_DUMPS),
    }


def _fixed(value: object) -> _Setting:
    return _Setting(shown(value).encode(), why=b"can't set immutable config")


def _bulk_length(max_bytes: int) -> _Setting:
    return _Setting(b"%d" % max_bytes, number(min(limits.MIB, max_bytes), max_bytes, memory=True))


def _clients(max_clients: int) -> _Setting:
    """Return the setting `maxclients`, which can be set to any value up to `max_clients`."""

    def read(value: bytes) -> bytes:
        found = number(1, _UINT_MAX)(value)
        if int(found) > max_clients:
            text = b"The operating system is not able to handle the specified number of clients"
            raise InvalidValue(text + b", try with %d" % max_clients)
        return found

    return _Setting(b"%d" % max_clients, read)


_LOWERABLE: Final = {"connections": _clients, "value_size_bytes": _bulk_length}
"""The fields of `NodeOptions` for which CONFIG SET accepts a lower value. The others are fixed."""


class Settings:
    """The settings of a node, with their present values."""

    def __init__(self, options: NodeOptions, client_address: str, turn: Turn) -> None:
        self._known = _TAKEN | _SHARED | _own(options, client_address)
        self._known |= _of_persistence(is_temporary=False)
        for name, it in SETTINGS.items():
            if it.redis:
                self._known[it.redis] = _LOWERABLE.get(name, _fixed)(getattr(options, name))
        self._aliases = {it.alias: name for name, it in self._known.items() if it.alias}
        self._changed: dict[bytes, bytes] = {}
        self._turn = turn
        self._on_client_limit: Callable[[int], None] = lambda count: None
        self.subscriber_limits = self._read_subscriber_limits()
        """The hard limit of a subscriber's output, the soft limit, and its seconds."""

    @property
    def values(self) -> dict[bytes, bytes]:
        """The values that CONFIG GET shows, by name."""
        values = {name: it.value for name, it in self._known.items()} | self._changed
        return values | {old: values[name] for old, name in self._aliases.items()}

    @property
    def idle_s(self) -> int:
        """The idle timeout of client connections, 0 for none."""
        return int(self._changed.get(b"timeout", 0))

    @property
    def tracked_keys(self) -> int:
        """For how many keys the node remembers who caches them, 0 for no limit of its own."""
        return int(self._changed.get(b"tracking-table-max-keys", limits.TRACKED_KEYS))

    def limit_clients(self, count: int, on_change: Callable[[int], None]) -> None:
        """Set the machine's max number of clients, and a callback for a lower limit."""
        self._known[b"maxclients"] = _clients(count)
        self._on_client_limit = on_change

    def describe_data(self, *, is_temporary: bool) -> None:
        """Let the settings of persistence tell whether the data ends with the process."""
        self._changed.pop(b"appendonly", None)
        self._known |= _of_persistence(is_temporary=is_temporary)

    def check(
        self, pairs: Sequence[tuple[bytes, bytes]], of_database: Mapping[bytes, bytes] | None = None
    ) -> dict[bytes, bytes] | resp.ReplyError:
        """Return these settings as `change` takes them, or why one of them is refused.

        `of_database` has the values that the client's database shows in place of the node's.
        """
        changed: dict[bytes, bytes] = {}
        names = [self._aliases.get(name.lower(), name.lower()) for name, _ in pairs]
        for index, (name, _) in enumerate(pairs):
            if names[index] not in self._known and names[index] not in _ELSEWHERE:
                return error(b"Unknown option or number of arguments for CONFIG SET - '%b'", name)
            if names[index] in names[:index]:
                return failed(name, b"duplicate parameter")
        for name, (given, value) in zip(names, pairs, strict=True):
            try:
                # A setting that shows the database's value cannot be changed here. Setting it to
                # that same value is accepted, and does nothing.
                if not (of_database and name in of_database):
                    changed[name] = self._read(name, value)
                elif self._known[name].read(value) != of_database[name]:
                    raise InvalidValue(self._known[name].why)
            except InvalidValue as refusal:
                return failed(given.lower(), refusal.args[0])
        return changed

    def change(self, changed: dict[bytes, bytes]) -> None:
        """Apply the settings that `check` has returned."""
        self._changed |= changed
        if b"loglevel" in changed:
            logging.getLogger("eraft").setLevel(_LOG_LEVELS[changed[b"loglevel"]])
        values = self.values
        turn = self._turn
        slower_than_us = int(values[b"slowlog-log-slower-than"])
        turn.slow_s = slower_than_us / 1e6 if slower_than_us >= 0 else inf
        turn.timings.slow.keep(int(values[b"slowlog-max-len"]))
        self._on_client_limit(int(values[b"maxclients"]))
        self.subscriber_limits = self._read_subscriber_limits()

    def _read(self, name: bytes, value: bytes) -> bytes:
        """Return a value in its normal form; InvalidValue if the setting does not accept it."""
        if name in _ELSEWHERE:
            raise InvalidValue(_ELSEWHERE[name])
        setting = self._known[name]
        found = setting.read(value)
        if setting.why and found != setting.value:
            raise InvalidValue(setting.why)
        return found

    def _read_subscriber_limits(self) -> tuple[int, ...]:
        # The class `pubsub` comes last in the value, so its limits are the last three words.
        return tuple(map(int, self.values[b"client-output-buffer-limit"].split()[-3:]))


def failed(name: bytes, why: bytes) -> resp.ReplyError:
    """Return the error of CONFIG SET for a setting."""
    text = b"CONFIG SET failed (possibly related to argument '%b') - "
    return error(text + why.replace(b"%", b"%%"), name)
