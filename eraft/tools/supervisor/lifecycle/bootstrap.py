"""Cluster bootstrap, once the nodes have registered: password, mode, groups and buckets.

Bootstrap is idempotent, because the config table shows the missing steps. Several commands may run
it at the same time, or again after a crash or a lost reply.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain

from eraft.databases import CLUSTER
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.config_table import has_empty_group, unregistered
from eraft.tools.failures import CommandFailed


def make_groups(
    where: str, groups: Mapping[int, Sequence[int]], password_digest: str = "", mode: str = CLUSTER
) -> bool:
    """Set password and mode, and make the missing groups; return False if the cluster is open.

    Args:
        where: The admin address of a node.
        groups: The nodes of each group.
        password_digest: The SHA-256 of the password of the user `default`, "" for no password.
        mode: One of `databases.MODES`.
    """
    table = admin.ask(where, "META", "QUERY")
    if table["opened"]:
        return False
    if missing := unregistered(table, sorted({*chain(*groups.values())})):
        raise CommandFailed(f"node {missing[0]} has not registered yet")
    if password_digest:
        admin.ask(where, "META", "SETUSER", "default", "resetpass", f"#{password_digest}")
    if mode != CLUSTER:
        _ask_once(where, "MODE", mode)
    for gid, nodes in groups.items():
        if str(gid) not in table["groups"] and gid not in table["removed_groups"]:
            _ask_once(where, "JOIN", gid, *nodes)
    return True


def open_buckets(where: str) -> None:
    """Split the buckets between the groups: clients can read and write from now on.

    Another machine may be faster, and want fewer groups. Then the later ones get their share now.
    """
    if not _ask_once(where, "OPEN") and has_empty_group(admin.ask(where, "META", "QUERY")):
        admin.ask(where, "META", "REBALANCE")


def _ask_once(where: str, *words: str | int) -> bool:
    """Send a request to the metaserver; return False if another machine was faster."""
    try:
        admin.ask(where, "META", *words)
    except admin.Refused as error:
        if "already" not in str(error):
            raise
        return False
    return True
