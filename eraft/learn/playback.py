"""Plays a lesson: its scene, until a person clicks. The rest of the run is theirs."""

import contextlib
import re
from collections.abc import Callable, Sequence
from typing import NamedTuple

from eraft import limits
from eraft.errors import ConfigError
from eraft.learn.registry import Lesson
from eraft.learn.shard_world import ShardWorld
from eraft.learn.without_joint import WorldWithoutJoint
from eraft.learn.world import SceneOver, World

AFTER_SCENE_MS = 100
AFTER_CLICK_MS = 1000
"""Enough to elect another leader."""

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
}
"""The user's actions with their number of nodes: `hold` takes a message instead, and `move` a
group."""


class Click(NamedTuple):
    """A user's action at a moment: in a link `420-cut-1-2`, for example."""

    at_ms: int
    verb: str
    numbers: tuple[int, ...]

    def act(self, world: World) -> None:
        VERBS[self.verb][1](world, *self.numbers)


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
        numbers = tuple(map(int, found[3][1:].split("-")))
        highest = {"move": 0} if groups == 1 else {"move": groups, "compact": 0}
        most = {"hold": 999_999, **highest}.get(found[2], size * groups)
        known = all(1 <= number <= most for number in numbers)
        if known and len({*numbers}) == len(numbers) == VERBS[found[2]][0]:
            return Click(int(found[1]), found[2], numbers)
    raise ConfigError(f"nobody can do {part!r} in this lesson; is the link complete?")


def play(lesson: Lesson, seed: int = 1, clicks: Sequence[Click] = (), until_ms: int = 0) -> World:
    """Run a lesson up to `until_ms`, or until its scene and the clicks have had their effect.

    At the first click the scene ends. What it does at that very moment comes before the click.
    """
    one_group = World if lesson.joint_consensus else WorldWithoutJoint
    kind = ShardWorld if lesson.groups > 1 else one_group
    world = kind(
        lesson.size,
        seed,
        lesson.leader,
        single_entries=lesson.single_entries,
        learners=lesson.learners,
    )
    longest_ms = world.limit_ms
    world.limit_ms = min([until_ms or longest_ms, longest_ms, *(click.at_ms for click in clicks)])
    with contextlib.suppress(SceneOver):
        lesson.scene(world)
    world.limit_ms = longest_ms
    last_ms = max([world.now_ms + AFTER_SCENE_MS, *(it.at_ms + AFTER_CLICK_MS for it in clicks)])
    end_ms = min(until_ms or last_ms, longest_ms)
    for click in clicks:
        if click.at_ms <= end_ms:
            world.wait(click.at_ms - world.now_ms)
            click.act(world)
    world.wait(end_ms - world.now_ms)
    return world
