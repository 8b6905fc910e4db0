"""The plan of a start, which follows from Redis's directives and eraft's own settings."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from eraft import limits
from eraft.node.commands.persistence import Users
from eraft.node.options import NodeOptions
from eraft.tools.dev.endpoints import Endpoints
from eraft.tools.dev.redis_settings import RedisSettings
from eraft.tools.supervisor.local_cluster.cluster_file import HOST

DEV_SEGMENT_BYTES: Final = 16 * limits.MIB  # a first start writes a spare one
ANY_PORT: Final = f"{HOST}:0"


@dataclass(slots=True, frozen=True)
class StartPlan:
    """Everything that a start does. Making a plan has no effect."""

    settings: RedisSettings
    options: NodeOptions
    """Its `data_dir` is "" if the data is temporary."""
    endpoints: Endpoints
    has_admin: bool
    users: Users | None
    """None if the stored ones stay."""
    redis_directory: str
    """Where Redis's files may be, "" if they are not looked for."""
    has_file: bool
    """Whether a redis.conf is given."""
    log_level: str
    is_daemon: bool
    is_supervised: bool
    remarks: list[str]
