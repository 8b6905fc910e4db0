"""An archiver of a simulated cluster, and the check that its archive replays to the same states."""

from __future__ import annotations

from collections import deque
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import Any

from eraft.errors import EraftError
from eraft.node.admin.admin_client import AdminClient
from eraft.node.shards.shard_replica import ShardReplica
from eraft.storage.replica_rows import MemoryStore
from eraft.tools.archive.contents import Archive, Unrestorable
from eraft.tools.archive.objects import Header
from eraft.tools.archive.recording.recorder import Recorder, Written
from eraft.tools.archive.recording.tailer import AskAnother, Conversation, Tailer
from eraft.tools.archive.replaying import extraction, verification
from eraft.tools.archive.replaying.machine import Replay, Scratch
from eraft.tools.archive.stores.store import Page
from tests.sim.checks import Violation
from tests.sim.commands import Refusal, parse
from tests.sim.portable_random import PortableRandom
from tests.sim.replica_rows import rows_of
from tests.sim.world import START_MS, World

WAKE_US = 20_000
ANSWER_WAKES = 50
CUT_WAKES = 10
DAY_MS = 86_400_000


class DictStore:
    """A store of an archive in memory."""

    url = "memory"

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}

    def create(self, name: str, data: bytes) -> bool:
        return self.objects.setdefault(name, data) is data

    def read(self, name: str) -> bytes | None:
        return self.objects.get(name)

    def list(self, folder: str, after: str, count: int) -> Page:
        """Pages are short, so that even a small archive has to seek."""
        names = sorted(it for it in self.names(folder) if it > after)
        return Page(names[:3], len(names) > 3)

    def names(self, folder: str) -> Iterator[str]:
        return (it.partition("/")[2] for it in [*self.objects] if it.startswith(f"{folder}/"))

    def delete(self, name: str) -> None:
        self.objects.pop(name, None)


class Archiver:
    """Drives the tailers as the threads of `eraft archive run` do, through admin ports."""

    def __init__(self, world: World, rng: PortableRandom, base_every_ms: int = DAY_MS) -> None:
        self.store = DictStore()
        self.paused: set[int] = set()
        """The groups of which nothing is fetched."""
        self.is_running = False
        self.ahead_ms = 0
        self.base_every_ms = base_every_ms
        self._world = world
        self._rng = rng
        self._wakes = 0
        self.restart()
        world.later(WAKE_US, 0, self._wake)

    def restart(self) -> None:
        """Begin a new process, which knows only the store."""
        last, sha256 = Header("archive", "cluster", self._world.table.mode), ""
        with suppress(Unrestorable):
            archive = Archive(self.store)
            last, sha256, _ = archive.read(archive.newest.sequence)
        self._spool: deque[Written] = deque()
        self.recorder = Recorder(last, sha256, self._spool.append)
        self._tasks: dict[int, Generator[None, None, None]] = {}
        self.is_running = True

    def catch_up(self, ticks: int = 400) -> int:
        """Run until the store has all that was written so far; return that moment."""
        world = self._world
        shards = (it for node in world.nodes.values() for it in node.replicas.values())
        now_ms = max(
            it.now_ms - it.clock_offset_ms for it in shards if isinstance(it, ShardReplica)
        )

        def is_covered() -> bool:
            gids = world.table.groups.keys() - {0} - self.paused
            tracks = self.recorder.tracks
            return all(it in tracks and tracks[it].covered_ms > now_ms for it in gids)

        world.until(is_covered, ticks)
        self.recorder.cut()
        self._upload(len(self._spool))
        return now_ms

    def now_ms(self) -> int:
        return START_MS + self._world.now_us // 1000 + self.ahead_ms

    def scratch(self, **options: Any) -> Scratch:
        return Scratch(Archive(self.store), MemoryStore(), **options)

    def _wake(self) -> None:
        self._world.later(WAKE_US, 0, self._wake)
        if not self.is_running:
            return
        self.recorder.on_table(self._world.table)
        for gid, track in [*self.recorder.tracks.items()]:
            if gid not in self._tasks:
                self._tasks[gid] = self._follow(
                    Tailer(gid, self.recorder, self.base_every_ms, self.now_ms)
                )
            if gid not in self.paused and not track.is_removed:
                next(self._tasks[gid], None)
        self._wakes += 1
        if not self._wakes % CUT_WAKES:
            self.recorder.tick()
        self._upload(self._rng.randrange(3))

    def _upload(self, count: int) -> None:
        for _ in range(min(count, len(self._spool))):
            name, data, _ = self._spool.popleft()
            assert self.store.create(name, data), f"{name} is written twice"

    def _follow(self, tailer: Tailer) -> Generator[None, None, None]:
        world, turn = self._world, self._rng.randrange(3)
        while (group := world.table.groups.get(tailer.gid)) is not None:
            turn += 1
            node_id = group.node_ids[turn % len(group.node_ids)]
            if node_id in world.nodes:
                link = _Link(world, node_id)
                try:
                    while True:
                        yield from link.converse(tailer.fetch())
                        if tailer.wants_base:
                            yield from link.converse(tailer.begin_base())
                        if tailer.copying is not None:
                            yield from link.converse(tailer.copy_base())
                        yield
                except AskAnother:
                    link.close()
                    tailer.on_disconnected()
            yield


class _Link:
    """A connection to an admin port."""

    def __init__(self, world: World, node_id: int) -> None:
        self._world, self._node_id = world, node_id
        self._incarnation = world.incarnation(node_id)
        self._admin = AdminClient(world.nodes[node_id], lambda: None, lambda why, at_once: None)

    def converse(self, conversation: Conversation[Any]) -> Generator[None, None, None]:
        reply = None
        with suppress(StopIteration):
            while True:
                reply = yield from self._ask(conversation.send(reply))

    def _ask(self, command: tuple[str | int, ...]) -> Generator[None, None, Any]:
        admin = self._admin

        def arrive() -> None:
            admin.receive(" ".join(map(str, command)).encode() + b"\r\n")
            admin.resume()

        self._at_node(arrive)
        for _ in range(ANSWER_WAKES):
            yield
            if self._world.incarnation(self._node_id) != self._incarnation:
                break
            if admin.replies.output:
                reply, _ = parse(admin.replies.take(), 0)
                if isinstance(reply, Refusal):
                    break
                return reply
        raise AskAnother

    def _at_node(self, call: Any) -> None:
        def act() -> None:
            with self._world.acting(self._node_id):
                call()

        if self._world.incarnation(self._node_id) == self._incarnation:
            self._world.later(0, self._node_id, act)

    def close(self) -> None:
        self._at_node(self._admin.on_lost)


class ArchiveCheck:
    """Archives a cluster under faults, kills the archiver at times, and samples replicas' rows."""

    def __init__(self, world: World, rng: PortableRandom) -> None:
        self._world = world
        self._rng = rng
        self._archiver = Archiver(world, rng, rng.choice((2000, 10_000, DAY_MS)))
        self._samples: dict[tuple[int, int], list[tuple[bytes, bytes]]] = {}
        self._is_over = False
        self.compared = 0
        self._act()

    def _act(self) -> None:
        if self._is_over:
            return
        world, rng, archiver = self._world, self._rng, self._archiver
        world.later(rng.within((200_000, 2_000_000)), 0, self._act)
        if not archiver.is_running:
            archiver.restart()
        elif rng.random() < 0.2:
            archiver.is_running = False
        replicas = (it for node in world.nodes.values() for it in node.replicas.values())
        if shards := [it for it in replicas if it.gid and it.applied and not it.rows.partial]:
            self._sample(rng.choice(shards))

    def _sample(self, shard: Any) -> None:
        if shard.rows.staging is None and not shard.retired:
            self._samples[shard.gid, shard.applied] = _state_of(shard)

    def finish(self) -> None:
        """Check the archive of a cluster that is repaired. Raises Violation."""
        world, archiver, self._is_over = self._world, self._archiver, True
        archiver.restart()
        archiver.base_every_ms = DAY_MS
        archiver.catch_up(4000)
        for gid in world.table.groups.keys() - {0}:
            self._sample(world.nodes[world.leader(gid)].replicas[gid])
        archiver.catch_up(4000)
        archiver.is_running = False
        scratch = archiver.scratch()
        try:
            for stretches in verification.check_objects(scratch.archive):
                verification.check_replays(scratch, stretches)
            self._compare_samples(scratch)
            extraction.shares(scratch, extraction.latest(scratch))
            self._check_moments(scratch)
        except EraftError as error:
            raise Violation(f"archive: {error}") from error

    def _compare_samples(self, scratch: Scratch) -> None:
        archive, replay = scratch.archive, None
        for (gid, index), rows in sorted(self._samples.items()):
            try:
                header, _ = archive.find_entry(gid, index)
                stretch = archive.stretch_before(header, gid, lambda it, at=index: it.index > at)
            except Unrestorable:
                continue  # before the first base, or in a gap
            replay = Replay(scratch, stretch)
            replay.run_through(index)
            if _state_of(replay) != rows:
                raise Violation(f"archive: group {gid} had another state at entry {index}")
            replay.discard()
            self.compared += 1

    def _check_moments(self, scratch: Scratch) -> None:
        """Outside of the gaps, each bucket is in one group."""
        newest, first_ms = scratch.archive.newest, scratch.archive.earliest_ms()
        for _ in range(3):
            time_ms = self._rng.within((first_ms, max(first_ms, newest.archived_ms)))
            moment = extraction.at(scratch, time_ms)
            if not moment.lacking:
                extraction.shares(scratch, moment)
            for replay in moment.replays.values():
                replay.discard()


def _state_of(replica: Any) -> list[tuple[bytes, bytes]]:
    """Return the rows without the members, which no replay knows."""
    return [it for it in rows_of(replica) if it[0] != b"\1conf"]
