"""The handover of a live import's spool from one process to the next.

`eraft import --cut-over` finds the spool directory of the running `--follow`, checks that both mean
the same source, and waits for the spool's lock.

The *spool* keeps what the source has sent, and the import's progress. Its `history` is the source's
replication id, and is empty until the snapshot is received.
"""

import hashlib
import os
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.tools.files import text_files
from eraft.tools.importer import source
from eraft.tools.importer.follow.spool import Spool
from eraft.tools.importer.source import Server
from eraft.tools.terminal.progress_bar import ProgressBar

_POLL_S: Final = 0.05


def default_spool(nodes: Nodes, only: int | None) -> Path:
    """Return a directory that is the same for all commands about this cluster and database."""
    table = nodes.ask("STATUS", "TABLE")
    cluster_id = nodes.ask("STATUS")["cluster_id"]
    # Every `eraft dev` has the same cluster id.
    stores = [it["store_id"] for it in table["nodes"].values()] if len(table["nodes"]) == 1 else []
    name = hashlib.sha256(repr((cluster_id, stores, only)).encode()).hexdigest()[:12]
    home = os.environ.get("XDG_STATE_HOME") or text_files.path("~/.local/state")
    return Path(home, "eraft", f"follow-{name}")


def check_followed(spool: Spool, server: Server) -> None:
    """Raise CommandFailed if the running importer follows other data than `server` has.

    The addresses may differ: a master and its replicas share their replication id, until one of
    them is promoted.
    """
    while (followed := spool.followed) not in ("", server.name):
        if history := spool.history:
            with server.connect() as connection:
                if source.identify(connection).get("master_replid") == history:
                    return
            raise CommandFailed(
                f"the running importer follows {followed}, and {server.name} has other writes. If"
                " the source has failed over, stop that importer, and run this command again"
            )
        time.sleep(_POLL_S)


def wait_for_spool(spool: Spool, server: Server, stack: ExitStack, *, may_wait: bool) -> None:
    """Become the importer, after the one that runs. Meanwhile show what that one does."""
    bar = ProgressBar("import")
    told = ""
    while True:
        with ExitStack() as attempt:
            if attempt.enter_context(spool.as_importer(server.name)):
                stack.push(attempt.pop_all())
                return
        if not may_wait:
            raise CommandFailed(
                f"another `eraft import --follow` is using {spool.path}: stop it first"
            )
        if (notice := spool.notice) and notice != told:
            bar.say(notice)
        told = notice
        bar.show(lambda: spool.status)
        time.sleep(_POLL_S)
