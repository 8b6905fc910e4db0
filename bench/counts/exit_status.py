"""The exit status of the commands that count, and that record traffic."""

from __future__ import annotations

from collections.abc import Callable

from bench.clients import LoadFailed
from bench.programs import say
from eraft.cli.main import INTERRUPTED
from eraft.errors import ConfigError, EraftError
from eraft.tools.failures import interruptible


def status_of(work: Callable[[], None]) -> int:
    """Do the work of a command. Tell a failure in one line, and return the exit status."""
    try:
        with interruptible():
            work()
    except (EraftError, LoadFailed, OSError) as error:
        say(f"bench: {error}")
        return 2 if isinstance(error, ConfigError) else 1
    except KeyboardInterrupt:
        say("bench: interrupted")
        return INTERRUPTED
    return 0
