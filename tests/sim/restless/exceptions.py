"""All that a client may notice of a restless cluster, each with its sentence in the manual."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from tests.sim.restless import changes
from tests.sim.world import World


def has_watch(world: World) -> bool:
    """Return whether a client watches keys. Then only the leader changes."""
    clients = (it.client for at_node in world.conversations.values() for it in at_node)
    return any(it.session.watching or it.watch_pending for it in clients)


@contextmanager
def caches_kept(world: World) -> Iterator[None]:
    """Require that a change empties all caches, but withhold that from the tracking clients.

    Their keys stay tracked, as if they had read them again. So the new leader has to report them.
    """
    tables = [it.service.tracking for it in world.nodes.values()]
    if any(it.trackers for it in tables):
        world.settle()
    tracking = [it for it in tables if it.trackers]
    with ExitStack() as stack:
        flushes = {it: stack.enter_context(patch.object(it, "invalidate_all")) for it in tables}
        yield
    assert all(flushes[it].called for it in tracking), "a change has not emptied the caches"


def report_progress(world: World) -> None:
    """Let leaders report their progress, as they do in the time that a restart takes."""
    for node in world.nodes.values():
        node.events._source._progress_s = 0.0
    changes.tick(world)


def await_flags(world: World, command: str | bytes) -> None:
    """Let a command that was just sent take full effect, if it sets the flags of notifications."""
    if isinstance(command, str) and "SET notify-keyspace-events" in command:
        world.settle()
        report_progress(world)


_ACL_LOG = ("lua.md", "The leader's ACL LOG records denials")
EXCEPTIONS = {
    has_watch: ("protocol.md", "EXEC can also return null when nothing has changed"),
    caches_kept: ("caching.md", "a group gets a new leader, or a slot or database moves"),
    report_progress: (
        "pubsub.md",
        "Messages are also missing if the new leader has only just started",
    ),
    await_flags: ("notifications.md", "The leader changes just after the flags have changed."),
    "test_the_leader_logs_the_call_of_a_script": _ACL_LOG,
    "test_the_entry_of_a_script_names_its_client_or_the_relay": _ACL_LOG,
    "test_a_worker_waits_through_a_short_restore": (
        "backups.md",
        "the database answers `LOADING`, also to workers that were waiting",
    ),
}
"""For each allowance above, and each test that is left out: a page of the reference, and words."""
