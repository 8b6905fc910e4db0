"""Exceptions that are planted in the functions of commands, and groups that they stop."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from random import Random
from typing import Any, Final
from unittest.mock import patch

from eraft import limits
from eraft._impl import apply, row_codec
from eraft._pure.kv import apply as pure_apply
from eraft.node.options import NodeOptions
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.types.keyspace import Data, View
from eraft.shardkv.waits import BLOCKING_COMMANDS
from eraft.shardkv.write_set import WriteSet
from tests.fuzz.odd_commands import ALL_KEYS, KEYS, draw
from tests.sim import world as world_module
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import reopened
from tests.sim.world import World

SCRIPT: Final = (
    b"redis.call('INCR', KEYS[1]); redis.pcall(unpack(ARGV)); return redis.call('INCR', KEYS[1])"
)
COUNTER: Final = b"{k}counter"


class Planted(ValueError):
    """A bug."""


@contextmanager
def without_compiled_handlers() -> Iterator[None]:
    """Leave all logged commands, and those of scripts, to their functions."""
    with (
        patch.object(apply, "apply_fast_path", lambda *_: 0),
        patch.object(apply, "apply_entries", pure_apply.apply_entries),
        patch.object(pure_apply, "apply_fast_path", lambda *_: 0),
        patch.object(limits, "FAST_CALLS_BYTES", 0),
    ):
        yield


def cluster(mode: str = "cluster", conditions: Conditions | None = None) -> World:
    """Return three nodes with one group, whose keys exist: no pop waits, and each DEL is logged."""
    world = reopened(1, 3, 2, conditions or Conditions(), mode=mode)
    client = world.connect(world.leader(1))
    for list_key, zset_key in zip(KEYS["list"], KEYS["sorted-set"], strict=True):
        client.ask(b"RPUSH %b a\r\nZADD %b 1 a\r\n" % (list_key, zset_key))
    client.ask(*(encoded(b"SETNX", key, b"1") for key in ALL_KEYS))
    assert_equal_replicas(world)
    for node in world.nodes.values():
        node.replicas[1].rows.write()  # or a start would execute these commands with their bugs
        node.store.flush()
    return world


def example(spec: CommandSpec) -> list[bytes]:
    """Return a command that is admitted, and does not wait."""
    if spec.name == b"ERAFT.RESTORE":
        return [spec.name, b"{k}", row_codec.encode_row(1, 0, b"value")]
    if spec.name == b"WATCH":  # With fewer keys, compiled code answers without the function.
        return [spec.name, *(b"{k}%d" % it for it in range(limits.FAST_WATCHED_KEYS + 1))]
    rng = Random(1)
    for _ in range(1000):
        args = draw(rng, spec, oddness=0)
        try:
            admitted = validation.admit(validation.lookup(args), args)
            if spec.name in BLOCKING_COMMANDS:
                BLOCKING_COMMANDS[spec.name](admitted)
        except validation.CommandError:
            continue
        if b"BLOCK" not in args:
            return args
    raise AssertionError(f"no {spec.name!r} that was drawn is admitted")


def requests(args: list[bytes]) -> dict[str, bytes]:
    """Return each way to send a command. Most have an INCR of COUNTER before it, and one behind."""
    command, incr = encoded(*args), encoded(b"INCR", COUNTER)
    return {
        "alone": command,
        "pipeline": incr + command + incr,
        "transaction": b"MULTI\r\n" + incr + command + incr + b"EXEC\r\n",
        "token": encoded(b"ERAFT.ONCE", b"{k}", b"token of " + b" ".join(args[:2]), *args),
        "script": encoded(b"EVAL", SCRIPT, b"1", COUNTER, *args),
    }


@contextmanager
def before_change(spec: CommandSpec) -> Iterator[list[View]]:
    """Let a command's function raise at once. Yield a list that grows whenever it does."""
    calls: list[View] = []

    def bug(view: View) -> int:
        calls.append(view)
        raise Planted(spec.name)

    with _planted(spec, bug):
        yield calls


def after_change(spec: CommandSpec, on_write_sets: bool = False) -> AbstractContextManager[object]:
    """Let a write's function change the key `{k}torn`, and then raise.

    By default it succeeds on write sets, so that a script's write gets into the log.
    """

    def bug(data: Data) -> int:
        data.put(row_codec.data_key(data.prefix, data.tag + b"{k}torn"), b"torn")
        if isinstance(data, WriteSet) and not on_write_sets:
            return 0
        raise Planted(spec.name)

    return _planted(spec, bug)


def _planted(spec: CommandSpec, bug: Callable[[Any], int]) -> AbstractContextManager[object]:
    """Replace a command's function, except for COUNTER."""
    declared = spec.function

    def function(view: View, first: object, *values: Any, **options: Any) -> Any:
        if isinstance(first, bytes) and first.endswith(COUNTER):
            return declared(view, first, *values, **options)
        return bug(view)

    return patch.object(spec, "function", function)


def run_until_stuck(world: World) -> None:
    """Run until the group has lost its majority. A leader's exception stops its node."""
    world.checks.diverged.update(world.ids)  # they may be suspended
    for _ in range(400):
        try:
            world.tick()
        except Planted:
            world.crash(world.actor, power=False)
        if sum(1 in node.replicas for node in world.nodes.values()) <= 1:
            return
    raise AssertionError("the group has a majority")


def restart(world: World, skip_commands: str, *node_ids: int) -> None:
    """Stop these nodes, by default all, and start them with the setting."""
    for node_id in node_ids or world.ids:
        if node_id in world.nodes:
            world.stop(node_id)
    with patch.object(
        world_module, "NodeOptions", partial(NodeOptions, skip_commands=skip_commands)
    ):
        for node_id in node_ids or world.ids:
            world.start(node_id)


def assert_equal_replicas(world: World) -> None:
    """Wait until all nodes have applied the group's log, and compare their digests."""
    world.until(lambda: world.ready(1))
    replicas = [world.nodes[node_id].replicas[1] for node_id in world.ids]
    world.until(lambda: {it.applied for it in replicas} == {replicas[0].entries.last_index})
    assert len({it.rows.digest for it in replicas}) == 1
