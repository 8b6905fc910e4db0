"""The plan of a start of `eraft dev`, from Redis's directives and eraft's own settings.

`eraft.cli.dev.planning` makes the plan, and `serving.py` carries it out.

A *directive* is a line of a redis.conf, or the same as a flag.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from eraft import limits
from eraft.node.commands.persistence import Users
from eraft.node.options import NodeOptions
from eraft.tools.dev.endpoints import Endpoints
from eraft.tools.dev.redis_settings import RedisSettings
from eraft.tools.supervisor.local_cluster.cluster_file import HOST

DEV_SEGMENT_BYTES: Final = 16 * limits.MIB
"""The size of a log segment. It is small, because the first start writes a spare segment."""
ANY_PORT: Final = f"{HOST}:0"


@dataclass(slots=True, frozen=True)
class StartPlan:
    """Everything that a start does. Making a plan has no effect."""

    settings: RedisSettings
    options: NodeOptions
    """Its `data_dir` is "" if the data is temporary."""
    endpoints: Endpoints
    has_admin: bool
    """Whether the admin port opens. By default, it stays closed if no client can connect by TCP."""
    users: Users | None
    """The users that the directives declare. None if the stored users stay."""
    redis_directory: str
    """Where Redis's files may be, "" if they are not looked for."""
    has_file: bool
    """Whether a redis.conf is given."""
    log_level: str
    is_daemon: bool
    is_supervised: bool
    """Whether systemd waits to be told that the node is ready."""
    remarks: list[str]
    """Lines for the user about directives that do not have the effect that they have in Redis."""
