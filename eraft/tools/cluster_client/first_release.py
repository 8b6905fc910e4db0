"""Support for nodes of the first release (commit b6acc8a), so that `eraft status` can show them.

Such nodes may still run after the program was replaced. They cannot talk with nodes of later
releases, so all of them have to stop before the first new one starts. Later releases work together:
see `eraft upgrade`.
"""

from eraft.diagnosis.from_status import Status
from eraft.errors import EraftError
from eraft.metaserver.table import ConfigTable
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed


def is_earlier(node: Status) -> bool:
    """Return whether a status comes from a node of b6acc8a."""
    return "error" not in node and "http" not in node


def table(where: str, answer_s: float) -> Status:
    """Return the metaserver's config table through a node of b6acc8a, in the present format."""
    try:
        found = admin.ask(where, "META", "QUERY", answer_s=answer_s)
    except EraftError as error:
        raise CommandFailed(
            f"{where}: this node still runs an earlier release of eraft, and reaches no leader"
            " of the metaserver. Start all nodes with the same eraft: docs/operate/upgrades.md"
        ) from error
    return ConfigTable.from_dict(found).to_dict()
