"""The settings of the whole cluster."""

from enum import StrEnum

from eraft import schema
from eraft.errors import ProtocolError


class Redeliver(StrEnum):
    """The pops whose elements return to their keys if the reply may not have been sent."""

    BLOCKING = "blocking"
    ALL = "all"
    NEVER = "never"
    """An element goes to one client at most, and may be lost with the node of that client."""


def read_redeliver(value: object, where: str) -> Redeliver:
    """Return the value of `redeliver` in a JSON form."""
    if value not in list(Redeliver):
        raise ProtocolError(
            f"{where}: must be of {', '.join(Redeliver)}, not {schema.short(value)}"
        )
    return Redeliver(str(value))
