"""The lesson on sharding: why there are several groups, and how a bucket moves between them."""

from eraft.learn.registry import lesson
from eraft.learn.shard_world import ShardWorld


@lesson(
    "Why shard, and how does a bucket move?",
    """
    One leader can handle only so many writes, and each node of a group stores all of the group's
    data. So eraft divides the keys into buckets, and spreads the buckets over several Raft groups.
    Each group has its own leader and its own log. The config table assigns each bucket to a group.

    To move a bucket, the new group copies it while the old group still serves it. Then the old
    group freezes the bucket and sends the last changes. Only then does the new group serve it.

    The two groups never serve the bucket at the same time, so no write is lost. Each step is a log
    entry, so a new leader can continue the move after a crash.
    """,
    "The bucket is frozen. Stop node 1, the leader of the old group. Which group has the bucket in"
    " the end?",
    answer="Group 2 has it. The freeze is in the log of group 1, so the next leader of that group"
    " finishes the move.",
    groups=2,
    leader=1,
    code="eraft.shardkv.moves.bucket_transfer:Moves._freeze",
    line="state=State.FROZEN",
    rule="The old group stops serving the bucket by applying a log entry. The new group takes over"
    " only after that.",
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
    # This write has to wait, because the bucket is frozen.
    world.write(1)
    world.begin_exercise()
    world.until(1, "gone")
    world.wait(120)
