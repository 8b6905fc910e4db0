"""The file descriptor limit of this process (RLIMIT_NOFILE).

Clients must never use up the descriptors that the log and the store need. `Server` calls
`client_connections` to learn how many clients fit. `eraft up` raises the limit for the nodes that
it starts. A node inside a program (`eraft.host`) leaves the limit alone, and only warns.
"""

import logging
import resource
from contextlib import suppress

from eraft import limits
from eraft.errors import ConfigError
from eraft.node.options import NodeOptions

logger = logging.getLogger("eraft")


def reserved(options: NodeOptions) -> int:
    """Return how many files the node needs for itself: the log has all its segments open."""
    return limits.RESERVED_FILES + _segments(options)


def _segments(options: NodeOptions) -> int:
    return options.log_retention_bytes // options.segment_size_bytes


def warn_if_few(options: NodeOptions) -> None:
    """Warn if the limit is too low even for the node's own files. The limit is not changed."""
    soft = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    needed = limits.DATABASE_FILES + limits.OWN_FILES + _segments(options)
    if soft != resource.RLIM_INFINITY and soft < needed:
        logger.warning(
            "this process may open only %d files (ulimit -n), but the node may need %d",
            soft,
            needed,
        )


def raise_limit(options: NodeOptions) -> None:
    """Raise the limit of open files as far as this process may, for the nodes that it starts.

    Raises:
        ConfigError: no node could run.
    """
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    needed = options.connections + reserved(options)
    for allowed in (max(hard, needed), hard):  # only CAP_SYS_RESOURCE allows more than `hard`
        with suppress(ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, allowed))
            break
    _check(allowed, reserved(options))


def _check(allowed: int, own: int) -> None:
    if allowed <= own:
        raise ConfigError(
            f"this process may open only {allowed} files (ulimit -Hn); a node needs over {own}"
        )


def client_connections(options: NodeOptions) -> int:
    """Raise the limit of open files as needed; return how many client connections fit into it.

    The node keeps some for itself. If clients could take all, the log or the database
    would fail, and that ends the node.

    Raises:
        ConfigError: not even one connection fits.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    own = reserved(options)
    wanted = options.connections
    needed = wanted + own
    allowed = needed if hard == resource.RLIM_INFINITY else min(hard, needed)
    if soft != resource.RLIM_INFINITY and soft < allowed:
        resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))
    _check(allowed, own)
    fitting = allowed - own
    if fitting < wanted:
        logger.warning(
            "only %d client connections instead of %d: this process may open only %d files (ulimit"
            " -Hn)",
            fitting,
            wanted,
            hard,
        )
    return fitting
