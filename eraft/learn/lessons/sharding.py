"""Why there are several groups, and how they share the data."""

from eraft.learn.registry import lesson
from eraft.learn.shard_world import ShardWorld


@lesson(
    "Why shard, and how does a bucket move?",
    """
    One leader can only do so much, and every node of a group keeps all of the group's data. So the
    keys are divided into buckets, and each group has some of them, with a leader and a log of its
    own. The config table says which group should have which.

    To move a bucket, the new group first copies it while the old one still serves it. Then the old
    one stops for a moment, the last changes follow, and the new one takes over. The two never serve
    it at the same time, so no write is lost. Each step is an entry in a log, so a crash in the
    middle does no harm.
    """,
    "Stop a leader while the bucket is frozen. Who has it in the end?",
    groups=2,
    leader=1,
    code="eraft.node.moves.move_target:next_step",
    line="Step.COPY",
)
def buckets(world: ShardWorld) -> None:
    world.wait(20)
    world.write(1)
    world.wait(140)
    world.move(2)
    world.until(1, "exporting")
    world.wait(20)
    world.write(1)
    world.until(1, "frozen")
    world.write(1)  # has to wait
    world.until(1, "gone")
    world.wait(120)
