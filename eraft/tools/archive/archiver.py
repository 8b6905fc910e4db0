"""The archiver: the threads of `eraft archive run`.

The archiver fetches each group's log entries and snapshots (*bases*), and writes them to a store.
One thread follows each group, and one reports the archive's progress to each node. Others write an
object when one is due, upload the spooled objects, and delete old ones. So a group, a node or a
store that hangs delays nothing else. The decisions are made in `recording/`. A lock guards its
recorder and its tailers, and no thread waits for the network while it holds that lock.

The archiver retries after errors that can pass, and logs them. It exits if it cannot read a record
of the cluster, such as the users, because the keys alone would look like a complete archive.

A `Tailer` fetches one group. The `Recorder` collects the results, with a *track* for each group
that says how far it is archived, and *cuts* them into numbered log objects. The objects wait for
their upload in the *spool*. A *gap* is a period that cannot be restored. A *clone* is a copy of the
cluster with the same ids, which must not write to the original's archive.
"""

from __future__ import annotations

import logging
import secrets
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Final, NamedTuple, TypeVar

from eraft import __version__, features, limits
from eraft.errors import ConfigError, EraftError, TooOld
from eraft.net.tls.tls_files import check_dates
from eraft.node.replica.snapshots.rate import Rate
from eraft.node.table import catalog
from eraft.tools import times
from eraft.tools.archive import objects, report, resuming
from eraft.tools.archive.contents import Archive, first_needed
from eraft.tools.archive.faults import REPEAT_S, Fault
from eraft.tools.archive.objects import Header
from eraft.tools.archive.recording import retention
from eraft.tools.archive.recording.recorder import Recorder, Written
from eraft.tools.archive.recording.tailer import Conversation, Diverged, Tailer
from eraft.tools.archive.spool import Spool
from eraft.tools.archive.stores.listing import Listing
from eraft.tools.archive.stores.store import StaleKeys, Store, StoreFailed
from eraft.tools.cluster_client import admin, credentials, records
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed, restated
from eraft.types import PROTOCOL, NodeAddress

logger = logging.getLogger("eraft.archive")

_TICK_S: Final = 1.0
"""The pause between two rounds of periodic work, and before a failed upload is repeated."""
_POLL_S: Final = 0.4
"""The interval between two fetches from a group whose entries are all archived."""
_RETRY_S: Final = 0.1
_ANSWER_S: Final = 3.0
"""The wait for a node's reply. After it, another replica is asked, as this one may be frozen."""
_ANSWER_LONGEST_S: Final = 60.0
"""The wait for a group's reply grows with each failure, up to this time."""
_LEADER_S: Final = 30.0
"""After the archiver has read from a leader for this time, it tries a follower again."""
_BASE_WAIT_S: Final = 60.0
"""The archiver drops a base, and so frees the node's snapshot, if its copy stalls this long."""
_COMPARE_S: Final = 20.0
"""Once one group's log is compared with the archive, uploads wait this long for the others."""
_FINISH_S: Final = 10.0
"""The limit of each wait in `finish`, such as that for the last entries, or for their upload."""
_EXPIRE_S: Final = 600.0
"""The longest interval between two deletions of old objects."""
_SCRUB_S: Final = 3600.0
"""The interval between two searches for objects that the store has lost."""
_NOTED_GAP_MS: Final = 3000
"""Shorter gaps are not reported to the nodes. Any group may leave one when it is removed."""
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Policy:
    """The flags of `eraft archive run`."""

    keep_ms: int | None
    """How far back moments stay restorable. With None, nothing is ever deleted."""
    base_every_ms: int
    spool: str
    take_over: int | None
    """The sequence of the archive's last object, if the operator lets a clone continue there."""


class _Stored(NamedTuple):
    archived_ms: int
    gap_end_ms: int


class Archiver:
    """Call `start`, `record` until it is interrupted, and `finish`."""

    def __init__(self, nodes: Nodes, store: Store, policy: Policy) -> None:
        self._nodes = nodes
        self._store = store
        self._policy = policy
        # The nodes take the id 0 for a tool that is not an archiver.
        self._id = 1 + secrets.randbits(52)
        with restated(OSError, ConfigError, f"--spool {policy.spool}"):
            self._spool = Spool(policy.spool)
        self._table = catalog.known(records.read_table(nodes.ask("STATUS", "TABLE")))
        self._users_revision = -1
        """The newest revision of the users that was read from the metaserver, -1 before any."""
        self._users_due_ms: int | None = None
        """The time since which a node has had newer users than the recorder, or None."""
        self._users_read_s = -inf
        """The start of the last successful request for the users."""
        self._is_finishing = False
        self._began_ms = int(time.time() * 1000)
        self._began_s = time.monotonic()
        self._lock = threading.Lock()
        self._threads: dict[tuple[object, ...], threading.Thread] = {}
        self._failures: list[Exception] = []
        self._rate = Rate(limits.SNAPSHOT_BYTES_PER_S, _POLL_S, time.monotonic())
        self._stored = _Stored(0, 0)
        """The newest restorable moment and the end of the last gap, in the uploaded objects."""
        self._caught_up_s: dict[int, float] = {}
        """For each group with a base: the start of the last fetch that got all of its entries."""
        self._compared: set[int] = set()
        """The groups whose logs were compared with the archive."""
        self._is_scrubbed = threading.Event()
        """Set once the first search for lost objects has succeeded."""
        self._is_uploading = threading.Event()
        self._recorder: Recorder
        self._last_stored: Header
        self._last_sha256 = ""
        """The header and the hash of the last log object that the store is known to have."""

    def _now_ms(self) -> int:
        """Return the Unix time. Steps of the wall clock after the start do not affect it."""
        return self._began_ms + int((time.monotonic() - self._began_s) * 1000)

    # The main thread

    def start(self) -> None:
        """Find the archive's end. Nothing is changed unless the cluster and the store fit it."""
        status = self._nodes.ask("STATUS")
        if not self._table.opened:
            raise CommandFailed("the cluster is not open yet")
        if "archive" not in status or self._table.protocol < features.GROUP_CONFIG:
            raise CommandFailed(
                "the cluster cannot be archived yet: upgrade all nodes, and run"
                " `eraft upgrade finish`"
            )
        last, sha256 = resuming.find_end(
            self._nodes, self._table, status["cluster_id"], self._store, self._policy.take_over
        )
        self._recorder = Recorder(last, sha256, self._spool.put)
        self._recorder.on_table(self._table)
        self._on_stored(last, sha256)
        self._repeat("look for missing objects", self._scrub, _SCRUB_S)
        renew = partial(credentials.mine.renew, check_dates)
        self._repeat("renew the login to the nodes", renew, _TICK_S)
        self._keep_running(self._supervise)

    def record(self) -> None:
        """Wait until a thread fails, and raise its error.

        The main thread does no work itself, because Ctrl-C or a signal can interrupt it anywhere.
        """
        while not self._failures:
            time.sleep(_RETRY_S)
        raise self._failures[0]

    def finish(self) -> None:
        """Store the entries up to now; CommandFailed if they cannot be read or stored in time."""
        self._is_finishing = True
        is_scrubbed = self._is_scrubbed.wait(_FINISH_S)
        asked_s = time.monotonic() + _RETRY_S  # a group's clock is rounded down
        while (late := self._unread_since(asked_s)) and time.monotonic() < asked_s + _FINISH_S:
            time.sleep(_RETRY_S)
        # The upload thread starts only after `_await_comparison`, which needs the lock.
        self._is_uploading.wait(0 if late else _FINISH_S)
        # The lock is never released, so that the other threads record nothing more.
        self._lock.acquire()
        self._recorder.cut()
        is_stored = self._spool.wait_until_empty(_FINISH_S)
        if self._failures:
            raise self._failures[0]
        archived_ms = self._stored.archived_ms
        until = f"up to {times.shown(archived_ms)}" if archived_ms else "no moment yet"
        if late or not (is_stored and is_scrubbed):
            why = late or "the store was not checked"
            why = why if is_stored else "the store lacks the last objects"
            raise CommandFailed(f"stopped, but {why}: the archive has {until}")
        logger.info("stopped: the archive has %s", until)

    def _unread_since(self, time_s: float) -> str:
        """Return in words what has not been read since `time_s`, or "" if everything has."""
        with self._lock:
            gids = sorted(self._recorder.in_use)
        for gid in gids:
            if self._caught_up_s.get(gid, -inf) < time_s:
                return f"group {gid} was not read"
        if self._users_read_s < time_s:
            return "the users, functions and settings were not read"
        return ""

    # The clock

    def _supervise(self) -> None:
        """Start the other threads, also for new nodes and groups, and tick the recorder."""
        self._await_comparison()
        archived_ms = self._stored.archived_ms
        end = f"from {times.shown(archived_ms)} on" if archived_ms else "from now on"
        logger.info("archiving to %s, %s", self._store.url, end)
        self._keep_running(self._upload)
        self._is_uploading.set()
        self._repeat("read from the store", self._answer_knock, _TICK_S)
        if keep_ms := self._policy.keep_ms:
            pause_s = min(_EXPIRE_S, keep_ms / 1000 / 4)
            self._repeat("delete old objects", lambda: self._expire(keep_ms), pause_s, pause_s)
        while True:
            with self._lock:
                for node_id in self._table.nodes:
                    self._keep_running(self._tell, node_id)
                self._follow_all()
                self._tick()
            time.sleep(_TICK_S)

    def _await_comparison(self) -> None:
        """Wait until the groups' logs fit the archive: a clone must store and delete nothing."""
        until_s = inf
        while not self._failures:
            with self._lock:
                # Only groups of which the archive already has entries can be compared.
                gids = {it for it in self._follow_all() if self._last_stored.track(it).history}
            if gids & self._compared:
                until_s = min(until_s, time.monotonic() + _COMPARE_S)
            if gids <= self._compared or time.monotonic() > until_s:
                return
            time.sleep(_POLL_S)
            with suppress(admin.Unreachable, admin.Refused):  # the groups' threads log these
                self._on_table(self._nodes.ask("STATUS", "TABLE"))
        raise self._failures[0]

    def _follow_all(self) -> set[int]:
        """Make sure that a thread follows each data group; return the gids."""
        gids = self._table.groups.keys() & self._recorder.tracks.keys()
        for gid in gids:
            self._keep_running(self._follow, gid)
        return gids

    def _tick(self) -> None:
        recorder = self._recorder
        if not self._spool.is_full:
            recorder.tick()
        if not (self._spool.size_bytes or recorder.has_news):  # the store lacks only idle time
            self._stored = _Stored(recorder.archived_ms, self._stored.gap_end_ms)

    def _keep_running(self, work: Callable[..., None], *args: int) -> None:
        """Run `work(*args)` in a thread, unless that was done before. `record` raises its error."""

        def guarded() -> None:
            try:
                work(*args)
            except Exception as error:
                self._failures.append(error)

        if (work, *args) not in self._threads:
            thread = self._threads[work, *args] = threading.Thread(target=guarded, daemon=True)
            thread.start()

    def _repeat(
        self, what: str, work: Callable[[], None], pause_s: float, first_s: float = 0
    ) -> None:
        """Run `work` in a thread after `first_s`, and then again after each pause."""

        def repeated() -> None:
            fault = Fault(what)
            wait_s = first_s
            while True:
                time.sleep(wait_s)
                try:
                    work()
                    wait_s = pause_s
                    fault.end()
                except EraftError as error:
                    wait_s = min(pause_s, REPEAT_S)
                    fault.note(error)

        self._keep_running(repeated)

    # The store

    def _upload(self) -> None:
        fault = Fault("write to the store")
        while True:
            written = self._spool.first()
            try:
                self._create(written)
            except StaleKeys:
                raise
            except StoreFailed as error:
                fault.note(error)
                time.sleep(_TICK_S)
                continue
            fault.end()
            if written.header is not None:
                self._on_stored(written.header, written.data[-objects.HASH_BYTES :].hex())
            self._spool.pop()

    def _create(self, written: Written) -> None:
        """Store an object. If it exists, an attempt of this process may have made it."""
        name, data, _ = written
        self._check_store()
        if not self._store.create(name, data) and self._store.read(name) != data:
            raise CommandFailed(f"another archiver has written {self._store.url}/{name}")

    def _check_store(self) -> None:
        """Raise unless the store still has the last object. Its disk may have been unmounted."""
        store = self._store
        name = objects.log_name(self._last_stored.sequence)
        if (tail := store.read(name, objects.HASH_BYTES)) and tail.hex() == self._last_sha256:
            return
        # In a new archive, an earlier attempt of this upload may have created object 1.
        if Listing(store).first > (0 if self._last_sha256 else 1):
            raise CommandFailed(f"{store.url} no longer has the archive that was being written")
        if self._last_sha256:
            raise StoreFailed(f"{store.url} is empty: is its disk mounted?")

    def _answer_knock(self) -> None:
        """Show a starting archiver that this one runs, even if the cluster is idle.

        The other archiver *knocks* by creating a special object. The answer is the next log object.
        """
        if not self._spool.size_bytes and self._store.read(objects.knock_name(self._last_stored)):
            with self._lock:
                self._recorder.cut()

    def _on_stored(self, header: Header, sha256: str) -> None:
        gaps = (it for it in header.gaps if it.after_ms - it.before_ms >= _NOTED_GAP_MS)
        self._stored = _Stored(header.archived_ms, max((it.after_ms for it in gaps), default=0))
        self._last_stored = header
        self._last_sha256 = sha256

    def _scrub(self) -> None:
        """Give a new base to each group whose present state the store cannot restore."""
        if self._last_stored.sequence:
            archive = Archive(self._store)
            for loss in report.losses(archive, first_needed(archive.newest)):
                for gid in loss.gids:
                    logger.warning("group %d gets a new base: %s is missing", gid, loss.name)
                    with self._lock:
                        self._recorder.lost_bases[gid] = archive.newest.track(gid).base
        self._is_scrubbed.set()

    def _expire(self, keep_ms: int) -> None:
        if (archive := Archive(self._store)).newest.archive == self._last_stored.archive:
            retention.expire(archive, keep_ms, self._now_ms())

    # Nodes

    def _on_table(self, described: dict[str, object]) -> None:
        table = catalog.known(records.read_table(described))
        with self._lock:
            self._table = max(self._table, table, key=lambda it: it.version)
            self._recorder.on_table(table)

    def _tell(self, node_id: int) -> None:
        """Keep telling a node the archive's progress, and learn the table and the users from it."""
        fault = Fault(f"exchange news with node {node_id}")
        while (node := self._table.nodes.get(node_id)) is not None:
            try:
                with admin.Connection(node.admin, answer_s=_ANSWER_S) as connection:
                    _introduce(connection, node)
                    while self._table.nodes.get(node_id) == node:
                        self._learn(connection)
                        fault.end()
                        time.sleep(_TICK_S)
            except TooOld:
                raise
            except EraftError as error:
                fault.note(error)
            time.sleep(_TICK_S)

    def _learn(self, connection: admin.Connection) -> None:
        """Tell a node the archive's progress once, and fetch its table and users if newer."""
        archived_ms, gap_ms = self._stored
        # The nodes must also see a lag while the first bases are being copied, or nobody would
        # notice that these never end. The same goes for new users that cannot be fetched.
        archived_ms = min(archived_ms or self._began_ms, self._users_due_ms or self._now_ms())
        known = connection.json("ARCHIVED", self._id, archived_ms, gap_ms)
        identity = resuming.identity(self._store.url, self._last_stored)
        # A node remembers which archive it was told of, so that the next archiver notices a wrong
        # store. The reply of an earlier release has no identity, and such a node is not sent one.
        if self._last_stored.sequence and known.get("identity", identity) != identity:
            connection.json("ARCHIVED", self._id, archived_ms, gap_ms, *identity)
        if known["table_version"] > self._table.version:
            self._on_table(connection.json("STATUS", "TABLE"))
        self._learn_users(connection, known["users_revision"])

    def _learn_users(self, connection: admin.Connection, revision: int) -> None:
        asked_s = time.monotonic()
        with self._lock:
            # A node's revision can be out of date, so `finish` always asks the metaserver.
            if revision <= self._users_revision and not self._is_finishing:
                return
            self._users_due_ms = self._users_due_ms or self._now_ms()
        accounts = records.read_accounts(connection.json("META", "USERS"))
        with self._lock:
            # `only` is set while a restore has reserved the cluster for a temporary user.
            if accounts.revision > self._users_revision and not accounts.only:
                self._recorder.on_users(accounts.to_json())
            self._users_revision = max(self._users_revision, accounts.revision)
            self._users_due_ms = None
            self._users_read_s = max(self._users_read_s, asked_s)

    # Groups

    def _follow(self, gid: int) -> None:
        """Archive one group until it is removed. Each new connection goes to its next replica."""
        with self._lock:
            tailer = Tailer(gid, self._recorder, self._policy.base_every_ms, self._now_ms)
        # --take-over counts only if it names the archive's present last object.
        tailer.takes_over = self._policy.take_over == self._last_stored.sequence
        fault = Fault(f"read group {gid}")
        turn = gid
        answer_s = _ANSWER_S
        while (group := self._table.groups.get(gid)) is not None:
            nodes = self._table.nodes
            members = [nodes[it].admin for it in group.node_ids if it in nodes]
            turn += 1
            try:
                with admin.Connection(
                    members[turn % len(members)], answer_s=answer_s
                ) as connection:
                    for _ in self._rounds(tailer, connection, is_alone=len(members) == 1):
                        fault.end()
                        answer_s = _ANSWER_S
                        self._compared.add(gid)
            except Diverged as why:
                raise resuming.clone_error(self._store.url, self._last_stored, why) from None
            except EraftError as error:
                fault.note(error)
                answer_s = min(answer_s * 1.5, _ANSWER_LONGEST_S)  # an entry may be large
                time.sleep(_RETRY_S)
            with self._lock:
                tailer.on_disconnected()

    def _rounds(
        self, tailer: Tailer, connection: admin.Connection, *, is_alone: bool
    ) -> Iterator[None]:
        """Yield after each fetch; end if another replica would be better."""
        began_s = copied_s = time.monotonic()
        while True:
            if self._spool.is_full:
                raise CommandFailed(
                    f"the spool is full: {self._spool.disk_error or 'see the store'}"
                )
            asked_s = time.monotonic()
            self._converse(tailer.fetch(), connection)
            due_s = asked_s + _POLL_S if tailer.may_rest else asked_s
            if tailer.is_complete:
                self._caught_up_s[tailer.gid] = asked_s
            yield
            if tailer.wants_base and not self._spool.is_behind:
                self._converse(tailer.begin_base(), connection)
                copied_s = time.monotonic()
            if self._copy_until(due_s, tailer, connection):
                copied_s = time.monotonic()
            time.sleep(max(due_s - time.monotonic(), 0))
            if tailer.copying is not None:
                if time.monotonic() - copied_s > _BASE_WAIT_S:
                    raise CommandFailed("its base has waited too long for the store")
            elif tailer.is_at_leader and not is_alone and time.monotonic() - began_s > _LEADER_S:
                return

    def _copy_until(self, due_s: float, tailer: Tailer, connection: admin.Connection) -> bool:
        """Copy chunks of the base until `due_s`; return whether any was copied.

        One chunk is copied even after that time, if the rate limit and the spool allow it.
        """
        has_copied = False
        while tailer.copying is not None and not (has_copied and time.monotonic() >= due_s):
            with self._lock:
                may_copy = self._rate.allows(time.monotonic()) and not self._spool.is_behind
            if may_copy:
                size_bytes = self._converse(tailer.copy_base(), connection)
                has_copied = True
                with self._lock:
                    self._rate.spend(size_bytes)
            elif time.monotonic() >= due_s:
                break
            else:
                time.sleep(_RETRY_S / 10)
        return has_copied

    def _converse(self, conversation: Conversation[_T], connection: admin.Connection) -> _T:
        """Send a tailer's commands and pass it the replies. Only the tailer runs under the lock."""
        reply = None
        while True:
            with self._lock:
                try:
                    command = conversation.send(reply)
                except StopIteration as end:
                    result: _T = end.value
                    return result
            reply = connection.call(*command)


def _introduce(connection: admin.Connection, node: NodeAddress) -> None:
    """Check that the right node answers, and tell it the release of this archiver.

    `eraft upgrade finish` needs to know that release.
    """
    if connection.json("STATUS")["store_id"] != node.store_id:
        raise CommandFailed(f"another node answers at {node.admin}")
    with suppress(admin.Unsupported):  # an earlier node, with which no upgrade can be finished
        connection.json("ARCHIVER", PROTOCOL, __version__)
