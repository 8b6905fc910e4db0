"""Moves as clients see them, in a simulated cluster: every command is executed once, in order."""

import pytest

from eraft import limits
from eraft._impl import hashing, row_codec
from eraft.metaserver.operations import Move, Weight
from eraft.node.disk.flushing import Flushing
from eraft.node.moves.move_frames import Chunk, MoveOutcome, Page, PageHead, Pull
from eraft.shardkv.ownership import Run, State
from tests.sim.check_moves import contents_of
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


KEY = "counter"
BUCKET = hashing.bucket_of(KEY.encode())


def owner(world: World) -> int:
    return world.table.owner(BUCKET)


def move(world: World, *, to: int) -> None:
    """Ask for a move, and return at once."""
    with world.acting(1) as node:
        node.meta.request(Move(to, ((BUCKET, BUCKET),)), lambda answer: None)


def placed(source_node: int, target_node: int) -> tuple[World, int]:
    """Return a cluster, and the group that has the bucket; the leaders are on these nodes."""
    world = opened(2, conditions=Conditions(network_us=(200, 400), disk_us=(200, 400)))
    source = owner(world)
    transfer_leadership(world, source, source_node)
    transfer_leadership(world, 3 - source, target_node)
    return world, source


def transfer_leadership(world: World, gid: int, node_id: int) -> None:
    """Let a node lead a group."""
    leader = world.leader(gid)
    if leader != node_id:
        with world.acting(leader) as node:
            replica = node.replicas[gid]
            successor = next(
                it for it, its_node in replica.members.nodes.items() if its_node == node_id
            )
            replica.raft.transfer_leadership(successor)
            node.turn.touch(replica)
    world.until(lambda: world.leader(gid) == node_id and world.ready(gid))


def states(world: World, gid: int) -> set[State]:
    """Return the state of the bucket in each replica of a group."""
    state_machines = [node.replicas[gid].state_machine for node in world.nodes.values()]
    return {State(state_machine.ownership.states[BUCKET]) for state_machine in state_machines}


@pytest.mark.ci
def test_a_script_waits_for_a_write_that_is_routed_again() -> None:
    world, source = placed(1, 1)
    clients = [world.connect(1) for _ in range(4)]
    script = "EVAL return(redis.call('get',KEYS[1])) 1"
    counts = [0] * len(clients)
    wanted = [b""] * len(clients)
    for to in (3 - source, source) * 2:
        move(world, to=to)
        while owner(world) != to:
            for number, client in enumerate(clients):
                if client.received == wanted[number]:
                    counts[number] += 1
                    key, text = f"{{{KEY}}}{number}", b"%d" % counts[number]
                    client.send(
                        encoded(b"INCR", key.encode())
                        + encoded(*f"{script} {key}".encode().split())
                    )
                    wanted[number] += b":%b\r\n$%d\r\n%b\r\n" % (text, len(text), text)
                world.run_for(130)
    world.until(
        lambda: not any(len(client.client.replies) or client.client.awaits for client in clients)
    )
    assert [client.received for client in clients] == wanted
    assert world.nodes[1].counters["writes_rejected"]


@pytest.mark.parametrize("reads", [False, True])
def test_commands_in_flight_keep_their_order_while_their_bucket_moves(reads: bool) -> None:
    world, source = placed(1, 1)
    target = 3 - source
    client = world.connect(1)
    commands = [f"INCR {KEY}"] + [f"GET {KEY}"] * reads
    sent = 0
    move(world, to=target)
    while owner(world) != target:
        client.send(*commands * 5)
        sent += 5
        world.run_for(100)
    assert sent > 50
    replies = (f":{n}\r\n" + f"${len(str(n))}\r\n{n}\r\n" * reads for n in range(1, sent + 1))
    wanted = "".join(replies).encode()
    world.until(lambda: len(client.received) >= len(wanted))
    assert client.received == wanted
    assert world.nodes[1].counters["writes_rejected"] or reads
    world.until(lambda: states(world, source) == {State.GONE})
    assert states(world, target) == {State.OWNED}


@pytest.mark.ci
def test_no_write_overtakes_an_expensive_one_that_waits_while_its_bucket_moves(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "CHEAP_WRITE_BYTES", 50)
    monkeypatch.setattr(limits, "EXPENSIVE_WRITE_BYTES", 100)
    world, source = placed(1, 1)
    move(world, to=3 - source)
    ownership = world.nodes[1].replicas[source].state_machine.ownership
    while ownership.states[BUCKET] == State.OWNED:
        world.run_for(50)
    other = next(
        f"key{n}" for n in range(99) if world.table.owner(hashing.bucket_of(b"key%d" % n)) == source
    )
    for _ in range(100):  # an entry for each
        world.connect(1).send(f"SETRANGE {other} 9999 x")
    client = world.connect(1)
    client.send(f"SETRANGE {KEY} 9999 x", f"SET {KEY} 2")
    world.until(lambda: client.received == b":10000\r\n+OK\r\n")
    client.send(f"GET {KEY}")
    world.tick()
    assert client.received.endswith(b"$1\r\n2\r\n")
    assert world.nodes[1].counters["writes_rejected"] == 1


def test_a_move_does_not_wait_for_writes_that_were_refused() -> None:
    world = opened()
    replica = world.nodes[world.leader(1)].replicas[1]
    client = world.nodes[world.leader(1)].connect("", "", lambda: None, lambda why, at_once: None)
    client.receive(f"SET {KEY} 1\r\n".encode())
    replica.state_machine.ownership.set(Run(BUCKET, BUCKET, State.FROZEN, 9, 2))
    replica.on_applied()
    assert replica.has_outdated_writes
    replica.set_serving(False)
    assert not replica.has_outdated_writes


def test_flushall_waits_for_frozen_buckets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MOVE_PAGE_ROWS", 1)
    world, source = placed(1, 1)
    flusher, client = world.connect(1), world.connect(1)
    flusher.send(f"SET {KEY} 1")
    world.tick()
    move(world, to=3 - source)
    ownership = world.nodes[1].replicas[source].state_machine.ownership
    while ownership.states[BUCKET] != State.FROZEN:
        if not client.client.replies.head:
            client.send(*(f"SET {{{KEY}}}{number} 1" for number in range(10)))
        world.run_for(50)
    flusher.send("FLUSHALL", f"GET {KEY}")
    world.until(lambda: flusher.received.count(b"\r\n") == 3)
    assert flusher.received == b"+OK\r\n+OK\r\n$-1\r\n"


def test_keys_that_were_copied_before_a_flush_are_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MOVE_PAGE_ROWS", 1)
    world, source = placed(1, 1)
    client = world.connect(1)
    client.ask(*(f"SET {{{KEY}}}{number} 1" for number in range(100)))
    move(world, to=3 - source)
    target = world.nodes[1].replicas[3 - source].rows
    keys = [row_codec.data_key(target.data_prefix, b"{counter}%d" % it) for it in range(100)]
    while not any(map(target.head, keys)):
        world.run_for(200)
    client.send("FLUSHALL")
    world.until(lambda: owner(world) == 3 - source and client.client.idle)
    assert client.received.count(b"+OK") == 101
    assert not any(map(target.head, keys))


def test_frozen_buckets_do_not_wait_for_the_rows_of_other_moves(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "MOVE_PAGE_ROWS", 1)
    world, source = placed(1, 1)
    client = world.connect(1)
    move(world, to=3 - source)
    ownership = world.nodes[1].replicas[source].state_machine.ownership
    while ownership.states[BUCKET] != State.FROZEN:
        if not client.client.replies.head:
            client.send(*(f"SET {{{KEY}}}{number} 1" for number in range(10)))
        world.run_for(50)
    monkeypatch.setattr(
        "eraft.node.moves.move_target.MOVE_ASKED_BYTES", 0
    )  # others have asked for as much as they may
    world.until(lambda: owner(world) == 3 - source)


@pytest.mark.ci
def test_clients_of_another_node_are_redirected_and_lose_nothing() -> None:
    world, source = placed(1, 2)
    target = 3 - source
    client = world.connect(1)
    move(world, to=target)
    sent = 0
    while owner(world) != target:
        client.send(f"INCR {KEY}")
        sent += 1
        world.run_for(500)
    world.tick(2)
    replies = client.received.split(b"\r\n")[:-1]
    done = [it for it in replies if it.startswith(b":")]
    moved = [it for it in replies if it.startswith(b"-MOVED")]
    assert len(replies) == sent == len(done) + len(moved)
    assert done and moved
    assert done == [b":%d" % number for number in range(1, len(done) + 1)]
    other = world.connect(world.leader(target))
    other.send(f"GET {KEY}")
    world.tick()
    assert other.received.split(b"\r\n")[1] == b"%d" % len(done)


def test_a_node_without_a_replica_of_the_target_cannot_end_a_move() -> None:
    world, source = placed(1, 1)
    node = world.nodes[1]
    with world.acting(1):
        for message in (
            Pull(9, source, 3 - source, 1, 1, False, 0, 0, b"", 0, True, 0),
            MoveOutcome(9, source, 3 - source, True),
        ):
            node.mover._inbox.append((77, message))
        node.mover.woken = True
    world.tick(2)
    assert states(world, source) == {State.OWNED}
    assert not node.router.activated


def test_an_answer_to_a_pull_of_an_earlier_term_is_ignored() -> None:
    world, source = placed(1, 2)
    target = 3 - source
    client = world.connect(1)
    client.send(f"SET {KEY} 1")
    world.tick()
    move(world, to=target)
    replica = world.nodes[2].replicas[target]
    while not replica.state_machine.imports:
        world.run_for(50)
    (epoch,) = replica.state_machine.imports
    for number in range(1, 4):  # each would end a pass without any rows
        term = replica.raft.term - 1
        head = PageHead(epoch, target, term, number, 10**6, 10**6, 0, True, True, 0)
        with world.acting(2) as node:
            node.mover._inbox.append((1, Page(head, (Chunk(b"", b"", 0),))))
            node.mover.woken = True
        world.run_for(50)
    world.until(lambda: owner(world) == target)
    other = world.connect(2)
    other.send(f"GET {KEY}")
    world.tick()
    assert other.received == b"$1\r\n1\r\n"


def test_the_versions_of_a_move_need_no_flush(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each flush makes another small file, which RocksDB has to merge with large ones."""
    world, source = placed(1, 2)
    monkeypatch.setattr(Flushing, "call_flushed", lambda *_: pytest.fail("a flush"))
    move(world, to=3 - source)
    world.until(lambda: owner(world) != source and states(world, source) == {State.GONE})


def test_a_version_behind_one_with_other_members_waits_for_its_flush(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Even if it has the same members as the one on which the nodes act: a crash may lose it."""
    world = opened()
    before = world.nodes[1].table
    monkeypatch.setattr(Flushing, "call_flushed", lambda *_: None)
    node = world.nodes[1]
    for weight in (2, 1):
        with world.acting(1):
            node.meta.request(Weight(1, weight), lambda answer: None)
        world.settle()
    assert node.catalog.newest.version == before.version + 2
    assert node.catalog.newest.same_members(before)
    assert node.table is before


def test_each_chunk_of_a_page_ends_at_its_own_last_row(monkeypatch: pytest.MonkeyPatch) -> None:
    """A new leader of the target may have only the first chunks, and goes on from there."""
    monkeypatch.setattr(limits, "MOVE_CHUNK_BYTES", 40)
    world, source = placed(1, 1)
    world.connect(1).send(*(f"SET {{{KEY}}}{number} {'x' * 40}" for number in range(5)))
    world.tick()
    move(world, to=3 - source)
    node = world.nodes[1]
    while not (pages := [it for _, it in node.mover._inbox if isinstance(it, Page)]):
        world.run_one()
    rows = contents_of(node.replicas[source].rows, Run(BUCKET, BUCKET, State.EXPORTING))
    assert [chunk.until for chunk in pages[0].chunks] == list(rows)


def test_a_time_to_live_does_not_grow_if_the_clock_of_the_source_is_ahead() -> None:
    world, source = placed(1, 1)
    with world.acting(1) as node:
        replica = node.replicas[source]
        replica.pass_time(replica.now_ms + 10_000)
    client = world.connect(1)
    client.send(f"SET {KEY} v PX 60000")
    world.tick()
    move(world, to=3 - source)
    world.until(lambda: owner(world) != source)
    client.send(f"PTTL {KEY}")
    world.tick()
    assert 50_000 < int(client.received.rpartition(b":")[2]) <= 60_000


@pytest.mark.ci
def test_a_new_rate_limit_replaces_the_old_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MOVE_PAGE_ROWS", 1)
    world, source = placed(1, 1)
    for rate in ("1000000", "1000"):
        assert world.meta(1, "RATE", rate).startswith(b"$")
    world.connect(1).send(*(f"SET {{{KEY}}}{number} {'x' * 1000}" for number in range(5)))
    start_s = world.now_s
    move(world, to=3 - source)
    world.until(lambda: owner(world) != source)
    assert world.now_s > start_s + 3
