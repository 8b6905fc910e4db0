"""Each check of an invariant passes in a sound cluster, and fails once its state is broken."""

import pytest

from eraft import databases
from eraft.errors import InvariantViolation
from eraft.node.relay.relay_frames import WRITES
from tests.node.relay.fronts import leader_of, shard_of
from tests.node.tickets.workers import FRONT, standalone, worker


def miscount_replies(world):
    world.connect(FRONT).client.replies.size_bytes += 1


def miscount_memory(world):
    world.nodes[FRONT].service.memory.held_bytes += 1


def add_a_command_without_a_waiter(world):
    world.nodes[FRONT].relays.queue(0, WRITES).batch.add([b"DEL", b"k"])


def lose_a_write(world):
    replies = world.connect(FRONT).client.replies
    replies.open_logged(world.nodes[FRONT].relays.queue(0, WRITES).mark, [b"DEL"], None, 2, 0.0)


def swap_two_writes(world):
    replies = world.connect(FRONT).client.replies
    queue = world.nodes[FRONT].relays.queue(0, WRITES)
    first = replies.open(1, 2, 0.0)
    second = replies.open(1, 2, 0.0)
    replies.mark_last(queue.mark, second)
    queue.add([b"DEL", b"k"], second)
    queue.add([b"DEL", b"k"], first)


def report_a_claimed_ticket(world):
    session = world.nodes[FRONT].service.tickets.sessions[databases.BUCKET_OF[0]]
    session.report(the_ticket(world).serial, None)


def delete_a_ticket_in_silence(world):
    shard_of(world).state_machine.tickets.index.delete(the_ticket(world))


def take_a_ticket_out_of_line(world):
    shard_of(world).state_machine.tickets.index.leave_lines(the_ticket(world))


def change_a_ticket_only_in_memory(world):
    the_ticket(world).place += 1


def leave_a_signal(world):
    shard_of(world).rows.signalled[b"key"] = None


def the_ticket(world):
    (ticket,) = shard_of(world).state_machine.tickets.index.of_bucket(databases.BUCKET_OF[0])
    return ticket


def check(world):
    for node_id in (FRONT, leader_of(world)):
        world.checks.invariants.check(world.nodes[node_id])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("harm", "rule"),
    [
        (miscount_replies, "0 bytes wait, but 1 are counted"),
        (miscount_memory, "0 bytes are held, but 1 are counted"),
        (add_a_command_without_a_waiter, "has 1 commands, but its waiters expect 0"),
        (lose_a_write, "is in no queue"),
        (swap_two_writes, "have changed their order"),
        (report_a_claimed_ticket, "is in two stages"),
        (delete_a_ticket_in_silence, "which the group lacks"),
        (take_a_ticket_out_of_line, "1 tickets wait for 1 keys, but 0 and 0 are counted"),
        (change_a_ticket_only_in_memory, "differs from its row"),
        (leave_a_signal, "tickets are left to be served"),
    ],
)
def test_a_broken_state_is_named_before_it_has_any_effect(harm, rule):
    world = standalone()
    worker(world)
    world.tick()
    check(world)
    harm(world)
    with pytest.raises(InvariantViolation, match=rule):
        check(world)


@pytest.mark.slow
def test_a_queue_of_writes_adopts_no_commands():
    queue = standalone().nodes[FRONT].relays.queue(0, WRITES)
    with pytest.raises(InvariantViolation, match="only a queue of reads adopts"):
        queue.adopt([])
