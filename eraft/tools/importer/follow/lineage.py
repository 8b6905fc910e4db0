"""The check that a source which cannot resume replication still has all copied writes.

Only then may a live import discard its copy and begin anew. The replication id alone does not tell:
a master without replicas takes a new one after `repl-backlog-ttl`, and so does one that restarts
empty. So the importer also remembers the source's *origin*: see `origin_of`.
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
    """Return a text that stays the same while a master gets its data only from clients.

    A restart changes the run id in it. Any time as a replica changes the number of bytes that were
    received from masters. The text is "" for a server that is not a master.
    """
    if info.get("role") != "master" or not info.get("run_id"):
        return ""
    return f"{info['run_id']} {info.number('total_net_repl_input_bytes')}"


def has_all(info: Info, history: str, origin: str, offset: int) -> bool:
    """Return whether a server has the writes of a replication id up to an offset.

    `origin` is the result of `origin_of` for the server that has sent the last of these writes.
    """
    if info.get("master_replid2") == history:  # after a failover, or a restart from a dump
        return info.number("second_repl_offset") > offset
    is_same = info.get("master_replid") == history or (bool(origin) and origin_of(info) == origin)
    return is_same and info.number("master_repl_offset") >= offset
