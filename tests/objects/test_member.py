"""Members with real sockets and disks, in the process of the test."""

import asyncio
import logging
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager

import pytest

from eraft.errors import (
    ConfChangeRefused,
    ConfigError,
    MemberRemoved,
    NotApplied,
    NotLeader,
    StorageError,
)
from eraft.objects import Counter, Dict, Lock, Member, Queue, Replicated, leader_tasks, read, write
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S
from tests.host.members import GID, free_peers
from tests.net.serving import until

pytestmark = pytest.mark.slow


def member(path, node_id, peers, **more):
    settings = {"segment_size_bytes": SEGMENT_SIZE_BYTES, "balance_interval_s": 3600.0, **more}
    return Member(node_id, peers, path / f"n{node_id}", **settings)


@asynccontextmanager
async def cluster(path, count=3, **more):
    """Yield running members, the leader first."""
    peers = free_peers(count)
    async with AsyncExitStack() as stack:
        members = [await stack.enter_async_context(member(path, n, peers, **more)) for n in peers]
        await asyncio.gather(*(it.ready.aio() for it in members))
        await until(lambda: any(it.is_leader for it in members))
        yield sorted(members, key=lambda it: not it.is_leader)


def hand_over(leader, follower):
    old, new = (it._host._server.node.replicas[GID] for it in (leader, follower))
    old.raft.transfer_leadership(new.replica_id)


class Clock(Replicated):
    @read
    def time(self):
        return self.now


def test_a_program_without_asyncio_uses_threads_and_finds_its_data_after_a_restart(tmp_path):
    peers = free_peers(1)
    for before in (0, 40):
        with member(tmp_path, 1, peers) as one, ThreadPoolExecutor(8) as pool:
            counts = Dict(one, "counts")

            def visit(_, one=one, counts=counts):
                with Lock(one, "counts").hold() as token:
                    counts["visits"] = counts.get("visits", 0) + 1
                return token

            assert len({*pool.map(visit, range(40))}) == 40
            assert counts["visits"] == before + 40
            assert asyncio.run(counts.size.aio()) == len(counts) == 1
            assert [*counts] == ["visits"]
            assert "other" not in counts
            with pytest.raises(KeyError, match="other"):
                del counts["other"]
            getting = pool.submit(Queue(one, "empty").get)
            while not one._route._machines.has_waiters:
                time.sleep(0.001)
            one.__exit__()
            assert isinstance(getting.exception(WAIT_S), NotApplied)
        with pytest.raises(NotApplied, match="not running"):
            counts.get("visits")


async def test_calls_of_all_members_are_applied_once_while_the_leader_stops(tmp_path):
    async with cluster(tmp_path) as (leader, *others):

        async def count(it):
            return [await Counter(it, "visits").add.aio() for _ in range(100)]

        counting = asyncio.gather(*map(count, others * 4))
        await Counter(leader, "visits").wait_for_change.aio(0)
        leader._host._server.abort()
        assert sorted(n for numbers in await counting for n in numbers) == [*range(1, 801)]
        with pytest.raises(NotApplied, match="stopped"):
            await Counter(leader, "visits").add.aio()


async def test_a_follower_sees_a_change_without_waiting_for_a_heartbeat(tmp_path):
    async with cluster(tmp_path, 2) as (leader, follower):
        await Counter(leader, "visits").add.aio()
        waiting = asyncio.create_task(Counter(follower, "visits").wait_for_change.aio(1))
        await until(lambda: follower._route._machines.has_waiters)
        for it in (leader, follower):
            it._host._server.node.ticking.tick = lambda: None
        await Counter(leader, "visits").add.aio()
        assert await waiting == 2
        for it in (leader, follower):
            del it._host._server.node.ticking.tick


async def test_the_time_is_that_of_the_wall_clocks_and_brings_a_delayed_item(tmp_path):
    async with cluster(tmp_path, 2, classes=[Clock]) as (leader, follower):
        began = await Clock(follower, "clock").time.aio()
        assert abs(began - time.time()) < WAIT_S
        await Queue(leader, "jobs").put.aio("job", delay_s=0.2)
        assert await Queue(follower, "jobs").get.aio() == "job"
        assert await Clock(leader, "clock").time.aio() >= began + 0.199


async def test_the_time_does_not_go_back_when_a_snapshot_replaces_the_rows(tmp_path):
    async with cluster(tmp_path, 1) as (one,):
        await Counter(one, "visits").add.aio()
        replica = one._host._server.node.replicas[GID]
        before_ms = replica.clock_ms
        replica.on_rows_replaced()
        assert replica.clock_ms == before_ms > 0


async def test_an_unknown_method_quarantines_even_the_leader_until_it_has_the_program(tmp_path):
    class Old(Replicated, name="Jobs"):
        pass

    class New(Replicated, name="Jobs"):
        @write
        def add(self):
            return self.new_id()

    async with cluster(tmp_path, classes=[New]) as (leader, follower, _):
        leader._route._machines.classes["Jobs"] = Old
        assert await New(follower, "jobs").add.aio() == 1
        # The follower may apply the entry, and answer, before the leader has tried to.
        await until(lambda: leader._host._server.node.quarantines)
        leader._route._timeout_s = 0
        with pytest.raises(NotApplied, match="quarantined: .* Jobs.add is unknown"):
            await Counter(leader, "visits").get.aio()
        await leader.__aexit__()
        host = leader._host
        again = member(tmp_path, host.address.node_id, host._member.peers, classes=[New])
        async with again:
            assert await New(again, "jobs").add.aio() == 2


async def test_a_task_runs_only_on_the_leader_and_again_after_its_error(tmp_path, monkeypatch):
    monkeypatch.setattr(leader_tasks, "_RESTART_PAUSE_S", 0)
    running, starts = set(), []
    async with cluster(tmp_path) as members:
        for it in members:

            @it.on_leader
            async def work(it=it):
                starts.append(it)
                if len(starts) == 1:
                    raise LookupError
                running.add(it)
                try:
                    await asyncio.Event().wait()
                finally:
                    running.remove(it)

        leader, *others = members
        await until(lambda: running)
        assert starts == [leader, leader]
        hand_over(leader, others[0])
        await until(lambda: running and running <= {*others})
        assert not leader.is_leader
    assert not running


async def test_a_thread_of_the_leader_ends_with_an_error_in_its_call(tmp_path):
    errors, threads = [], []
    async with cluster(tmp_path, 2) as (leader, follower):

        @leader.on_leader
        def work():
            threads.append(threading.current_thread())
            for call in (Queue(leader, "jobs").get, Counter(leader, "visits").add):
                try:
                    call()
                except NotLeader as error:
                    errors.append(error)

        await until(lambda: leader._route._machines.has_waiters)
        hand_over(leader, follower)
        await until(lambda: not threads[0].is_alive())
        assert len(errors) == 2
        assert await Counter(follower, "visits").get.aio() == 0


async def test_a_removed_member_says_so_in_each_call(tmp_path):
    async with cluster(tmp_path) as (leader, follower, removed):
        getting = asyncio.create_task(Queue(removed, "jobs").get.aio())
        await until(lambda: removed._route._machines.has_waiters)
        await follower.remove_member.aio(removed._host.address.node_id)
        assert [it.is_voter for it in await follower.members.aio()] == [True, True]
        counter = Counter(removed, "visits")
        for call in (getting, counter.add.aio(), counter.get.aio()):
            with pytest.raises(MemberRemoved, match="was removed from the cluster"):
                await call
        assert await Counter(leader, "visits").add.aio() == 1


async def test_a_web_server_gets_sigterm_only_if_its_node_fails(tmp_path, monkeypatch):
    signals = []
    monkeypatch.setattr(signal, "raise_signal", signals.append)
    one = member(tmp_path, 1, free_peers(1))
    async with one.lifespan() as state:
        assert state is None
        assert await Counter(one, "visits").add.aio() == 1
    assert not signals
    async with one.lifespan():
        one._host._server.shell.fail(StorageError("the disk is gone"))
        await until(lambda: signals)
    assert signals == [signal.SIGTERM]


async def test_a_call_gives_up_and_says_what_the_cluster_waits_for(tmp_path):
    async with member(tmp_path, 1, free_peers(3), timeout_s=0.2) as one:
        with pytest.raises(TimeoutError):
            await one.ready.aio(timeout_s=0.01)
        # The member knows what it waits for only after its first tick.
        await until(lambda: "a majority" in one._host._obstacle)
        for call in (Counter(one, "visits").add, Counter(one, "visits").get):
            with pytest.raises(NotApplied, match="waits for a majority of the members"):
                await call.aio()


def test_a_call_in_a_forked_process_is_refused(tmp_path, monkeypatch):
    with member(tmp_path, 1, free_peers(1)) as one, monkeypatch.context() as patch:
        patch.setattr(one._route.bridge, "_process_id", 0)
        with pytest.raises(NotApplied, match="after the fork"):
            Counter(one, "visits").add()


def test_an_exit_within_a_method_stops_a_members_thread_in_order(tmp_path):
    class Exits(Replicated):
        @read
        def leave(self):
            raise SystemExit

    with member(tmp_path, 1, free_peers(1), classes=[Exits]) as one:
        with pytest.raises(NotApplied, match="stopped"):
            Exits(one, "name").leave()
        assert one.stopped() == 1


async def test_a_quarantined_member_does_not_count_for_a_removal(tmp_path):
    async with cluster(tmp_path) as (leader, follower, broken):
        broken._host._server.node.replicas[GID].isolation.suspend("for a test")
        node_id = broken._host.address.node_id
        await until(lambda: leader._host._server.node.peers[node_id].quarantined)
        for asked in (leader, broken):
            with pytest.raises(ConfChangeRefused, match="no majority"):
                await asked.remove_member.aio(follower._host.address.node_id)


def test_a_member_leaves_no_thread_and_no_warning_behind(tmp_path, caplog):
    threads = threading.active_count()
    with ExitStack() as stack:
        one = stack.enter_context(member(tmp_path, 1, free_peers(1)))
        Counter(one, "visits").add()
        with pytest.raises(RuntimeError, match="running already"):
            stack.enter_context(one)
    assert threading.active_count() <= threads
    assert not [it for it in caplog.records if it.levelno >= logging.ERROR]


@pytest.mark.parametrize(
    ("more", "error", "why"),
    [
        ({"timeout_s": 0}, ConfigError, "timeout_s must be"),
        ({"groups": 2}, ConfigError, "no setting groups"),
        ({"classes": Clock}, TypeError, "takes a list"),
        ({"classes": [dict]}, TypeError, "subclasses of Replicated"),
        ({"classes": [Clock, type("Clock", (Replicated,), {})]}, ValueError, "two classes"),
    ],
)
def test_wrong_arguments_are_refused_before_anything_is_made(tmp_path, more, error, why):
    with pytest.raises(error, match=why):
        member(tmp_path, 1, free_peers(1), **more)
    assert not [*tmp_path.iterdir()]
