"""The steps that make a backup of a running cluster, for `eraft backup create`."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from eraft.errors import EraftError
from eraft.metaserver.users import Accounts
from eraft.tools.backup import format as backup_format
from eraft.tools.backup import group_copies, stream
from eraft.tools.backup.format import Manifest, Part
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes, mode_of
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.progress_bar import ProgressBar

CopyParts = Callable[[], tuple[Part, ...]]
"""Writes the keys of each group, and returns the manifest's record of each group's file."""
Copied = tuple[Manifest, Accounts | None]


def copy_cluster(nodes: Nodes, began_ms: int, copy_parts: CopyParts, *, with_users: bool) -> Copied:
    """Call `copy_parts` while no bucket moves; return the manifest, and the users if wanted."""
    with group_copies.moves_held(nodes):
        parts = copy_parts()
    backup_format.check_buckets({part.gid: part.buckets for part in parts})
    accounts = group_copies.copy_accounts(nodes) if with_users else None
    cluster_id = nodes.ask("STATUS")["cluster_id"]
    version = backup_format.format_of(nodes)
    mode = mode_of(nodes)
    return Manifest(cluster_id, began_ms, parts, format=version, mode=mode), accounts


def write_stream(copy: Callable[[CopyParts], Copied], nodes: Nodes, bar: ProgressBar) -> Manifest:
    """Write a backup to standard output. `copy` is `copy_cluster` with its other arguments."""
    try:
        with open(1, "wb", closefd=False) as file:
            writer = stream.Writer(file, backup_format.format_of(nodes), mode_of(nodes))
            manifest = backup_format.complete(
                writer.add, *copy(lambda: writer.copy_all(nodes, bar))
            )
            writer.end()
    except OSError as error:
        why = f"standard output: {error.strerror}; the backup is not complete"
        raise CommandFailed(why) from error
    return manifest


def tell_nodes(nodes: Nodes, began_ms: int) -> None:
    """Give the nodes the time of this backup, for their metrics. One that knows it is enough."""

    def tell(where: str) -> None:
        with suppress(EraftError):
            admin.ask(where, "BACKED-UP", began_ms)

    with ThreadPoolExecutor() as pool:
        pool.map(tell, nodes.addresses.values())
