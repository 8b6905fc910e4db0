"""The playback of a lesson: its scene, and then the user's clicks.

The scene runs until the first click. From then on, only the clicks act on the world. A run depends
only on the lesson, the seed and the clicks, and all three are in the page's link. So no state is
kept between two requests: `tools/learn/` calls `play` anew for each.
"""

import contextlib
import re
from collections.abc import Callable, Sequence
from typing import NamedTuple

from eraft import limits
from eraft.errors import ConfigError
from eraft.learn.registry import Lesson
from eraft.learn.scene_node import ELECTION_TICKS
from eraft.learn.shard_world import ShardWorld
from eraft.learn.without_joint import WorldWithoutJoint
from eraft.learn.world import SceneOver, World

AFTER_SCENE_MS = 100
"""The time that passes after the end of a scene without clicks."""
AFTER_CLICK_TIMEOUTS = 8
"""The election timeouts that pass after a click: enough for a new leader, even at the third try."""
TIMES_MS = {"delay": range(10, 1001), "timeout": range(100, 2001, ELECTION_TICKS)}
"""The values in milliseconds that the clicks `delay` and `timeout` can have."""


def _delay(world: World, ms: int) -> None:
    """Let messages take `ms` from now on, give or take a tenth."""
    world.slow(ms - ms // 10, ms + ms // 10)


VERBS: dict[str, tuple[int, Callable[..., None]]] = {
    "write": (1, World.write),
    "read": (1, World.read),
    "stop": (1, World.stop),
    "start": (1, World.start),
    "cut_off": (1, World.cut_off),
    "reconnect": (1, World.reconnect),
    "cut": (2, World.cut),
    "join": (2, World.join),
    "compact": (1, World.compact),
    "hold": (1, World.hold),
    "move": (1, ShardWorld.move),
    "delay": (1, _delay),
    "timeout": (1, World.set_timeout),
}
"""The user's actions, each with its number of arguments and its function. The arguments are node
ids, except that `hold` takes a message, `move` a group, and `delay` and `timeout` a time."""


class Click(NamedTuple):
    """A user's action at a moment: in a link `420-cut-1-2`, for example."""

    at_ms: int
    verb: str
    numbers: tuple[int, ...]

    def act(self, world: World) -> None:
        _, action = VERBS[self.verb]
        action(world, *self.numbers)


def clicks_of(text: str, size: int, groups: int = 1) -> list[Click]:
    """Return the clicks in a link to a lesson with groups of `size` nodes, oldest first.

    Raises:
        ConfigError: no page makes such a link.
    """
    parts = text.split(".") if text else []
    if len(parts) > limits.LEARN_CLICKS:
        raise ConfigError(f"a link can have {limits.LEARN_CLICKS} clicks, not {len(parts)}")
    return sorted((_click(part, size, groups) for part in parts), key=lambda click: click.at_ms)


def _click(part: str, size: int, groups: int) -> Click:
    found = re.fullmatch(r"(\d{1,6})-([a-z_]+)((?:-\d{1,6})+)", part, re.ASCII)
    if found and found[2] in VERBS:
        at_ms, verb, arguments = found.groups()
        count, _ = VERBS[verb]
        numbers = tuple(map(int, arguments[1:].split("-")))
        # A highest number of 0 forbids an action: one group cannot move, and two cannot compact.
        highest = {"move": 0} if groups == 1 else {"move": groups, "compact": 0}
        # `hold` takes the number of a message, which is limited only to six digits. The remaining
        # actions take a node, or a time from `TIMES_MS`.
        most = {"hold": 999_999, **highest}.get(verb, size * groups)
        known = all(number in TIMES_MS.get(verb, range(1, most + 1)) for number in numbers)
        if known and len({*numbers}) == len(numbers) == count:
            return Click(int(at_ms), verb, numbers)
    raise ConfigError(f"nobody can do {part!r} in this lesson; is the link complete?")


def play(lesson: Lesson, seed: int = 1, clicks: Sequence[Click] = (), until_ms: int = 0) -> World:
    """Run a lesson up to `until_ms`, or until its scene and the clicks have had their effect.

    The scene ends at the first click. Its actions at that same moment come before the click.
    """
    one_group = World if lesson.joint_consensus else WorldWithoutJoint
    kind = ShardWorld if lesson.groups > 1 else one_group
    world = kind(
        lesson.size,
        seed,
        lesson.leader,
        single_entries=lesson.single_entries,
        learners=lesson.learners,
        pre_vote=lesson.pre_vote,
        term=lesson.term,
    )
    # Lower the world's limit for the scene, so that `SceneOver` ends it at the first click.
    longest_ms = world.limit_ms
    world.limit_ms = min([until_ms or longest_ms, longest_ms, *(click.at_ms for click in clicks)])
    with contextlib.suppress(SceneOver):
        lesson.scene(world)
    world.limit_ms = longest_ms
    last_ms = world.now_ms + AFTER_SCENE_MS
    limit_ms = min(until_ms or longest_ms, longest_ms)
    for click in clicks:
        if click.at_ms <= limit_ms:
            world.wait(click.at_ms - world.now_ms)
            click.act(world)
        last_ms = click.at_ms + AFTER_CLICK_TIMEOUTS * world.timeout_ms
    world.wait(min(until_ms or last_ms, limit_ms) - world.now_ms)
    return world
