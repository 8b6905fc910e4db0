"""The validation of Redis's directives for `eraft dev`, and the final value of each.

`directive_table.py` says which directives are honoured, needless or refused. All mistakes go to a
`Report`, so that the user sees them at once.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final, cast

from eraft import limits
from eraft._impl import inline_commands, resp
from eraft.databases import DATABASES
from eraft.metaserver.setting_values import InvalidValue, Read, number, one_of, yes_or_no
from eraft.node.commands.settings import Settings
from eraft.node.options import SETTINGS, NodeOptions
from eraft.node.turn import Turn
from eraft.tools import maxmemory
from eraft.tools.dev import directive_table
from eraft.tools.dev.directives import Directive, Report
from eraft.tools.dev.process_setup import LOG_LEVELS

_OUTPUT: Final = "client-output-buffer-limit"
_LISTS: Final = (
    *("bind", "save", "user", _OUTPUT, "oom-score-adj-values", "rdma-bind"),
    *("latency-tracking-info-percentiles", "shutdown-on-sigint", "shutdown-on-sigterm"),
)
"""The directives with several values. As in Redis, these may also be in one quoted word."""
_ONE_VALUE: Final = (
    "takes one value: quote a value that has spaces, and put comments on their own lines"
)
_SIZES: Final = b": write a whole number with k, kb, m, mb, g or gb, as in 256mb"
_EVICTING: Final = (
    *(b"allkeys-lru", b"allkeys-lfu", b"allkeys-lrm", b"allkeys-random", b"volatile-lru"),
    *(b"volatile-lfu", b"volatile-lrm", b"volatile-random", b"volatile-ttl"),
)


def _size(value: bytes) -> bytes:
    try:
        return number(memory=True)(value)
    except InvalidValue as error:
        raise InvalidValue(error.args[0] + _SIZES) from None


def _matching(pattern: bytes, wanted: bytes) -> Read:
    def read(value: bytes) -> bytes:
        if not re.fullmatch(pattern, value):
            raise InvalidValue(b"write " + wanted)
        return value

    return read


def _joined(values: Sequence[bytes]) -> bytes:
    """Return the values of a list. Redis splits a single one as a line, so it may have quotes."""
    words = inline_commands.split(values[0]) if len(values) == 1 else values
    if words is None:
        raise InvalidValue(b"unbalanced quotes")
    return b" ".join(b" ".join(words).split())


def _range_of(name: str) -> tuple[int, int]:
    low, high = cast(tuple[float, float], SETTINGS[name].takes)
    return int(low), int(high)


_file_name = _matching(rb"[^/]+", b"a file name without a directory: `dir` has that")
_READERS: Final[dict[str, Read]] = {
    **dict.fromkeys(("appendonly", "daemonize", "protected-mode", "activedefrag"), yes_or_no),
    **dict.fromkeys(("hz", "io-threads", "tcp-keepalive", "latency-monitor-threshold"), number()),
    **dict.fromkeys(("dbfilename", "appenddirname", "appendfilename"), _file_name),
    **dict.fromkeys(("maxmemory", "client-query-buffer-limit"), _size),
    **dict.fromkeys(("bind", "user", "requirepass", "maxmemory-clients"), bytes),
    "acl-pubsub-default": one_of(b"allchannels", b"resetchannels"),
    "appendfsync": one_of(b"always", b"everysec", b"no"),
    "cluster-require-full-coverage": yes_or_no,
    "databases": number(1),
    "dir": _matching(rb"(?s).+", b"a directory, or leave it out"),
    "loglevel": one_of(*(it.encode() for it in LOG_LEVELS)),
    "maxclients": number(*_range_of("connections")),
    "maxmemory-policy": one_of(b"noeviction", *_EVICTING),
    "port": number(0, 65535),
    "proto-max-bulk-len": number(limits.MIB, memory=True),
    "save": _matching(rb"(\d+ \d+( \d+ \d+)*)?", b'pairs of seconds and changes, or ""'),
    "supervised": one_of(b"no", b"auto", b"systemd", b"upstart"),
    "unixsocketperm": _matching(rb"0*[0-7]{1,3}", b"an octal mode, such as 770"),
}
"""The validators of those directives that the node's own CONFIG SET cannot validate."""


class RedisSettings:
    """The valid directives of a start. A later one overrides an earlier one, as in Redis."""

    def __init__(self, directives: Iterable[Directive], report: Report) -> None:
        self.last: dict[str, Directive] = {}
        """The last directive of each name. It has one canonical value, unless it is in REFUSED."""
        self.users: list[Directive] = []
        self.live: dict[bytes, bytes] = {}
        """The changes for the node's `Settings`."""
        self._report = report
        # These settings belong to no node. They only validate values, as CONFIG SET would.
        self._node = Settings(NodeOptions(""), "", Turn(0, 0.0))
        self._node_names = set(self._node.values)
        for it in directives:
            try:
                self._take(it)
            except InvalidValue as error:
                report.refuse(it, error.args[0].decode(errors="replace"))
        for it in self.last.values():
            self._classify(it)
        self._warn()

    def get(self, name: str, default: str = "") -> str:
        """Return the value of a directive."""
        return self.last[name].text if name in self.last else default

    def path(self, name: str) -> str:
        """Return the file that a directive names, "" for none. Redis finds it from `dir`."""
        return self.get(name) and os.path.join(self.get("dir"), self.get(name))

    def _take(self, directive: Directive) -> None:
        name = directive.name
        near = directive_table.misspelt(name)
        if near or not directive_table.is_known(name):
            hint = f"did you mean {near}?" if near else "remove it, or see `eraft dev --help`"
            if name.replace("_", "-") == "io-thread":  # it resembles Redis's io-threads
                hint = "give eraft's own setting as the flag --io-thread"
            self._report.refuse(directive, f"unknown directive: {hint}")
        elif not directive.values and name != "save":
            self._report.refuse(directive, 'the value is missing: write "" for an empty one')
        elif name == "user":
            values = directive.values
            words = values[0].split() if len(values) == 1 else values
            self.users.append(replace(directive, values=tuple(words)))
        elif name in directive_table.REFUSED:
            self.last[name] = directive
        elif name not in _LISTS and len(directive.values) > 1:
            self._report.refuse(directive, _ONE_VALUE)
        else:
            value = _joined(directive.values) if name in _LISTS else directive.values[0]
            self.last[name] = replace(directive, values=(self._read(name, value),))

    def _read(self, name: str, value: bytes) -> bytes:
        """Return a valid value, or raise InvalidValue. A node's setting also goes to `live`."""
        if name in _READERS:
            return _READERS[name](value)
        if name == _OUTPUT:
            value = self._of_subscribers(value)
        # The output limits are empty if they had only classes of clients that eraft ignores.
        if name.encode() in self._node_names and (value or name != _OUTPUT):
            changed = self._node.check([(name.encode(), value)])
            if isinstance(changed, resp.ReplyError):
                raise InvalidValue(changed.partition(b" - ")[2])
            self.live |= changed
        return value

    def _of_subscribers(self, value: bytes) -> bytes:
        """Return the output limits without the fixed ones of normal clients and replicas."""
        words = value.lower().split()
        kept: list[bytes] = []
        for group in (words[at : at + 4] for at in range(0, len(words), 4)):
            if len(group) == 4 and group[0] in (b"normal", b"replica", b"slave"):
                client_class, hard, soft, seconds = group
                # The values have no effect, but they are validated.
                _size(hard)
                _size(soft)
                number()(seconds)
                why = directive_table.why_needless("maxmemory-clients")
                self._report.remark(f"{_OUTPUT} {client_class.decode()}", why)
            else:
                kept += group
        return b" ".join(kept)

    def _classify(self, directive: Directive) -> None:
        """Refuse a directive that eraft cannot follow, or remark on one that has no effect."""
        name = directive.name
        refusal = directive_table.REFUSED.get(name)
        if refusal and b" ".join(directive.values).lower() not in refusal.harmless:
            self._report.refuse(directive, refusal.way_out)
        elif name not in directive_table.HONOURED:
            self._report.remark(name, directive_table.why_needless(name))

    def _warn(self) -> None:
        """Warn of the directives whose missing effect an application may notice."""
        remark = self._report.remark
        if (size_bytes := int(self.get("maxmemory", "0"))) and not self.get("database-sizes"):
            why = "no key is evicted for it, and no write refused: only stored sizes do that"
            policy = maxmemory.matching_policy(self.get("maxmemory-policy"))
            flag = f"--database-sizes {maxmemory.declaration(0, size_bytes, policy)}"
            unless = ", unless it has job queues" if policy.evicts else ""
            remark("maxmemory", f"WARNING: {why}. For database 0, give {flag}{unless}")
        if int(self.get("databases", "0")) > DATABASES:
            remark("databases", f"WARNING: SELECT fails above {DATABASES - 1}: use key prefixes")
        if int(self.get("proto-max-bulk-len", "0")) > limits.LARGEST_VALUE_BYTES:
            size_mib = limits.LARGEST_VALUE_BYTES // limits.MIB
            remark("proto-max-bulk-len", f"WARNING: arguments above {size_mib} MiB are refused")
