"""Cluster bootstrap, once the nodes have registered: mode, groups and buckets.

Bootstrap is idempotent, because the config table shows the missing steps. Several commands may run
it at the same time, or again after a crash or a lost reply.

To *open* the cluster is to assign the buckets to the groups, which is the last step.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import chain
from operator import itemgetter

from eraft.tools.cluster_client import admin, config_table
from eraft.tools.failures import CommandFailed


def make_groups(where: str, groups: Mapping[int, Sequence[int]], mode: str) -> bool:
    """Set the mode, and make the missing groups; return False if the cluster is open.

    Args:
        where: The admin address of a node.
        groups: The nodes of each group.
        mode: One of `databases.MODES`.
    """
    table = admin.ask(where, "META", "QUERY")
    if table["opened"]:
        return False
    if missing := config_table.unregistered(table, sorted({*chain(*groups.values())})):
        raise CommandFailed(f"node {missing[0]} has not registered yet")
    if mode != config_table.mode(table):
        _ask_once(where, "MODE", mode, is_done=lambda it: config_table.mode(it) == mode)
    for gid, nodes in groups.items():
        if not _has_joined(gid, table):
            _ask_once(where, "JOIN", gid, *nodes, is_done=partial(_has_joined, gid))
    return True


def open_buckets(where: str) -> None:
    """Split the buckets between the groups: clients can read and write from now on.

    Another machine may have opened the cluster first, with fewer groups. Then a rebalancing gives
    the remaining groups their share.
    """
    if _ask_once(where, "OPEN", is_done=itemgetter("opened")):
        return
    if config_table.has_empty_group(admin.ask(where, "META", "QUERY")):
        admin.ask(where, "META", "REBALANCE")


def _ask_once(where: str, *words: str | int, is_done: Callable[[config_table.Table], bool]) -> bool:
    """Send a request to the metaserver; return False if another machine was faster.

    A refusal is harmless only if `is_done` finds the request's effect in the config table.
    """
    try:
        admin.ask(where, "META", *words)
    except admin.Refused:
        if not is_done(admin.ask(where, "META", "QUERY")):
            raise
        return False
    return True


def _has_joined(gid: int, table: config_table.Table) -> bool:
    return str(gid) in table["groups"] or gid in table["removed_groups"]
