"""The decision whether a source that cannot resume replication still has all writes of the copy.

Only then may a new copy replace the old one. The replication id alone does not tell: a master
without replicas takes a new one after `repl-backlog-ttl`, and so does one that restarts empty.
"""

from __future__ import annotations

from eraft.tools.importer.source import Info


class BacklogLost(Exception):
    """The source has all writes of the copy, but no longer a log of those that follow."""


class OtherHistory(Exception):
    """The source may lack writes that the copy has."""

    def __init__(self, info: Info) -> None:
        self.info = info


def origin_of(info: Info) -> str:
    """Return a text that stays the same while only a master's clients change its data; else "".

    A restart changes the run id. A time as a replica adds to the bytes that masters have sent.
    """
    if info.get("role") != "master" or not info.get("run_id"):
        return ""
    return f"{info['run_id']} {info.number('total_net_repl_input_bytes')}"


def has_all(info: Info, history: str, origin: str, offset: int) -> bool:
    """Return whether a server has the writes of a replication id up to an offset.

    `origin` is that of the server which has sent the last of them.
    """
    if info.get("master_replid2") == history:  # after a failover, or a restart from a dump
        return info.number("second_repl_offset") > offset
    is_same = info.get("master_replid") == history or (bool(origin) and origin_of(info) == origin)
    return is_same and info.number("master_repl_offset") >= offset
