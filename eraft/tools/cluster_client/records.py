"""The config table and the users, parsed from a node's reply.

A node sends only valid records. If a tool cannot read one, the node runs another release. So the
error is TooOld, which the callers do not retry.
"""

from eraft import __version__
from eraft.errors import ProtocolError, TooOld
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.users import Accounts
from eraft.tools.failures import restated

_UNREADABLE = f"eraft {__version__} cannot read a record of this cluster, so use the nodes' version"


def read_table(described: object) -> ConfigTable:
    """Return the config table in a reply; raises TooOld."""
    with restated(ProtocolError, TooOld, _UNREADABLE):
        return ConfigTable.from_dict(described)


def read_accounts(described: object) -> Accounts:
    """Return the users, functions and settings in a reply; raises TooOld."""
    with restated(ProtocolError, TooOld, _UNREADABLE):
        return Accounts.from_dict(described)
