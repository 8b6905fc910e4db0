"""The main loop of `eraft import --follow`, from its start or resumption to the cut-over.

A `ReplicaLink` writes the source's snapshot and writes to files, the *spool*. `LiveImport` loads
the snapshot, and then replays the writes into the cluster in rounds. Between two rounds it saves
its progress, shows its status, and attempts the *cut-over* if the user has asked for that. The
cut-over ends the import, once the application has left the source and all writes are copied.

A *run* is one copy of the source. It outlives the process: another process resumes it from the
spool and from the *checkpoints* in the cluster, which say how far each database has come. The run's
`Progress` has the offset -1 until the snapshot is loaded. Its `has_files` is False once the machine
has restarted, as the spool is never synced. The spool's `history` is the source's replication id,
and is empty until the snapshot is received.

A key is *spoiled* if eraft cannot execute a write to it. It is deleted here, and the cut-over tries
to fetch it from the source. A `Loss` records a key that was spoiled by a failure in the cluster,
which a later process could not tell from the stream.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from typing import Final

from eraft import limits
from eraft.errors import ConfigError, ProtocolError
from eraft.quoting import counted, escaped, shown
from eraft.shardkv.command_table import validation
from eraft.shardkv.errors import NOT_AN_INTEGER
from eraft.shardkv.types.value_types import WRONG_TYPE
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed, restated
from eraft.tools.importer import redis_import, source
from eraft.tools.importer.follow import fetching, lineage
from eraft.tools.importer.follow.cut_over import START_AGAIN, CutOver
from eraft.tools.importer.follow.replica_link import ReplicaLink
from eraft.tools.importer.follow.spool import Progress, Spool
from eraft.tools.importer.left_behind import Reason
from eraft.tools.importer.occupancy import Existing
from eraft.tools.importer.rdb import loading
from eraft.tools.importer.replay.checkpoints import Failure
from eraft.tools.importer.replay.command_stream import CommandStream
from eraft.tools.importer.replay.replayer import Key, Loss
from eraft.tools.importer.source import Info, Server
from eraft.tools.importer.target import Target
from eraft.tools.terminal.layout import size
from eraft.tools.terminal.progress_bar import ProgressBar

_IDLE_S: Final = 0.02
"""The pause between two looks at the spool. Meanwhile, writes gather for one request."""
_ROUND_S: Final = 0.5
"""The shortest interval between two updates of the status file, and the longest wait for the spool
to reach the source's offset in one attempt at the cut-over.
"""
_ROUND_BYTES: Final = 512 * limits.KIB
"""How much of the stream one round replays, unless a transaction is larger."""
_SAVE_S: Final = 2.0
"""The interval at which the progress is saved."""
_CAUGHT_UP_S: Final = 1.0
"""The user is told that the import has caught up once its lag is below this."""
_NOTICE_S: Final = 10.0
"""The shortest interval between two lists of the clients that the cut-over waits for."""
_OTHER_VALUE: Final = (WRONG_TYPE, NOT_AN_INTEGER)
"""The source has executed the write, so these errors show that the key differs here."""
_BACKLOG_BYTES: Final = 64 * limits.MIB
"""A source with a smaller replication backlog gets a warning."""
_LARGER_BACKLOG: Final = "CONFIG SET repl-backlog-size 512mb"
_PLAIN: Final = "stop the application, and run `eraft import redis://...` without --follow"


def check_source(server: Server, say: Callable[[str], None]) -> None:
    """Raise CommandFailed for a server that cannot be followed, and warn of its settings."""
    with server.connect() as connection:
        try:
            info = source.identify(connection)
        except admin.Refused as error:
            hint = "put a user that may call it, and its password, in the URL"
            raise CommandFailed(f"the source refuses INFO: {error}; {hint}") from None
    if info.number("cluster_enabled"):
        raise CommandFailed(f"the source is a Redis Cluster, which cannot be followed: {_PLAIN}")
    if "eraft_version" in info:
        raise CommandFailed(f"the source is an eraft cluster, which cannot be followed: {_PLAIN}")
    if info.is_before_7:
        raise CommandFailed(
            f"the source is {info.name}, whose replicas get relative expiry times: upgrade it to"
            f" Redis 7, or {_PLAIN}"
        )
    if (backlog_bytes := info.number("repl_backlog_size")) < _BACKLOG_BYTES:
        say(
            f"the source's replication backlog is only {size(backlog_bytes)}, so a long"
            f" disconnection restarts the whole copy. To raise it: {_LARGER_BACKLOG}"
        )
    if "min_slaves_good_slaves" in info and info.get("role") == "master":
        say(
            "the source's min-replicas-to-write will count the importer, which no failover can"
            " promote. To avoid that, follow one of the source's replicas instead"
        )


class LiveImport:
    """The importer that holds the spool's lock.

    `how_to_end` is the command line that asks for the cut-over, for messages. `earlier` is the
    spool's progress from before this process waited for the lock.
    """

    def __init__(
        self,
        server: Server,
        target: Target,
        spool: Spool,
        how_to_end: str,
        earlier: Progress | None,
    ) -> None:
        self._server = server
        self._spool = spool
        self._sender = target.sender
        self._make_replayer = target.replayer
        self.replayer = target.replayer()
        self._how_to_end = how_to_end
        self._replaces = target.existing is Existing.REPLACE
        self._has_begun = False
        """Whether this process has begun the run, so that the copy was never left alone."""
        self._earlier_run = earlier.run if earlier and earlier.is_cut_over else None
        """The run that was already cut over before this process waited for the lock, or None."""
        self._bar = ProgressBar("import")
        self._status = ""
        self._status_s = 0.0
        self._notice = ""
        self._notice_s = 0.0
        target.sender.timeout_s = inf  # the spool keeps the source's writes meanwhile
        target.sender.on_retry = lambda why: self._show(
            f"the cluster is not accepting the writes: {why}"
        )
        self._progress = Progress(secrets.token_hex(8), target.only)

    def follow(self, *, may_begin: bool) -> None:
        """Go on with the run of the spool, or begin one; return after the cut-over."""
        try:
            self._follow(may_begin=may_begin)
        except lineage.OtherHistory as error:
            raise self._other_history(error.info) from None

    def _follow(self, *, may_begin: bool) -> None:
        is_resumed = self._resume()
        if self._progress.is_cut_over:
            if not self._finish_earlier(may_begin=may_begin):
                return
            is_resumed = False
        # The spool cannot be trusted, so the copy begins anew if the source still has all writes.
        elif is_resumed and not self._progress.has_files:
            self._check_lineage()
            is_resumed = False
        if not is_resumed and not may_begin:
            raise self._no_run()
        if not is_resumed:
            check_source(self._server, self._bar.say)
            self._begin()
        elif self._progress.offset >= 0:
            self._bar.say(f"resuming from offset {self._progress.offset}")
        else:
            self._bar.say("resuming with the snapshot")
        while True:
            try:
                with ReplicaLink(self._server, self._spool) as link:
                    self._load_snapshot(link)
                    self._replay(link)
                break
            except lineage.BacklogLost:
                self._bar.say(
                    "the source no longer has the missed writes, so the copy starts again. To"
                    f" prevent that: {_LARGER_BACKLOG} repl-backlog-ttl 0"
                )
                self._begin()
            except (CommandFailed, KeyboardInterrupt):
                if not self._spool.history:  # nothing is copied, so the checkpoints need not stay
                    self._sender.begin_clean_up()
                    self.replayer.checkpoints.finish()
                raise
        self._finish()

    def finish_without_source(self) -> None:
        """Replay what the spool has, and cut over."""
        if not (self._resume() and self._progress.offset >= 0):
            raise self._no_run()
        if self._progress.is_cut_over:
            self._finish_earlier(may_begin=False)
            return
        if self._progress.has_files:
            self.replayer.on_failure = self._on_failure
            self._apply(CommandStream(self._spool.read_at, self._progress.offset), self._spool.end)
        else:
            self.replayer.left.notes.add(
                "the writes that were still in the spool when this machine restarted"
            )
        self.replayer.remove(list(self.replayer.spoiled))
        self._bar.say("the source's last writes may be missing; keys were not compared")
        self._finish()

    @property
    def users(self) -> int | None:
        """How many of the source's users this run has copied, None if it has not copied them."""
        return self._progress.users

    def note_users(self, count: int) -> None:
        """Save that number, for the command that waits for the cut-over."""
        self._progress.users = count
        self._save(self._progress.offset)

    def _no_run(self) -> CommandFailed:
        return CommandFailed(
            f"{self._spool.path} has no complete copy for this cluster, so there is nothing to cut"
            " over. Begin with --follow, and give both commands the same --spool and database,"
            " by --database or in the URL"
        )

    def _other_history(self, info: Info) -> CommandFailed:
        """Return the error for a source that may have lost writes.

        Both ways to go on can lose jobs, so the first advice is to save the copy.
        """
        there = sum(info.sizes.get(it, 0) for it in self.replayer.tags)
        return CommandFailed(
            "the source cannot resume replication, and may lack writes that the cluster has: it"
            " was restarted, has failed over to a replica that was behind, or is another server."
            f" It has {counted(there, 'key')} and has run for {info.number('uptime_in_seconds')} s."
            f" The copy in the cluster has {counted(self.replayer.count_keys(), 'key')}, and is"
            " kept.\n  First save that copy: eraft export FILE\n  If the source's data is right,"
            f" {START_AGAIN}.\n  Only if the source has lost"
            " its data, finish with --cut-over --without-source. That drops every write which the"
            " source has taken since the link broke"
        )

    # Beginning and end

    def _check_lineage(self) -> None:
        """Raise OtherHistory unless the copy can be replaced: the source may have restarted too."""
        if self._progress.offset >= 0:
            with self._server.connect() as connection:
                info = Info.read(connection.call("INFO"))
            offset = max(self.replayer.checkpoints.offsets.values())
            if not lineage.has_all(info, self._spool.history, self._spool.origin, offset):
                raise lineage.OtherHistory(info)

    def _resume(self) -> bool:
        """Take over the spool's run; return whether the cluster has its copy."""
        progress = self._spool.load()
        replayer = self.replayer
        if progress is None:
            return False
        # After the cut-over the cluster may want a password that this command does not have.
        is_whole = progress.keys is None and replayer.checkpoints.resume(
            replayer.tags.values(), progress.run
        )
        if progress.only != self._progress.only:
            if replayer.checkpoints.offsets:
                raise ConfigError(f"{self._spool.path} was made with another --database")
            return False
        has_begun = self._spool.history or (progress.offset >= 0 and not progress.has_files)
        if not progress.is_cut_over and not (is_whole and has_begun):
            return False
        self._progress = progress
        replayer.select(progress.database)
        replayer.left.notes.update(progress.notes)
        replayer.own_libraries.keep_only([it.encode("latin-1") for it in progress.own_libraries])
        replayer.claimed = {(number, key.encode("latin-1")) for number, key in progress.claimed}
        replayer.spoiled = {
            (number, key.encode("latin-1")): Reason(*why) for number, key, *why in progress.spoiled
        }
        losses = (
            Loss(offset, (number, key.encode("latin-1")), Reason(*why))
            for offset, number, key, *why in progress.losses
        )
        replayer.recall(losses, progress.offset)
        return True

    def _begin(self) -> None:
        """Empty the databases of this run, and begin a new run."""
        checkpoints = self.replayer.checkpoints
        # A leader of a release before protocol 8 lets clients write, and a killed importer may not
        # have finished its check that the databases were empty. So the keys may be a client's.
        if not (self._has_begun or self._replaces) and checkpoints.has_own_keys():
            keys = counted(self.replayer.count_keys(), "key")
            raise CommandFailed(
                f"the earlier import cannot be resumed, and its databases have {keys}, which"
                " clients may have written. To delete them and copy the source again, add"
                f" {Existing.REPLACE}"
            )
        self._spool.clear()
        checkpoints.discard()
        self.replayer = self._make_replayer()
        self._progress = Progress(secrets.token_hex(8), self._progress.only)
        self._save(self._progress.offset)
        tags = self.replayer.tags
        if self._replaces and not self._has_begun:
            masters = [source.Master("", (self._server.where,))]
            self.replayer.make_room(partial(redis_import.filled, self._server, masters, tags))
        self.replayer.checkpoints.begin(tags.values(), self._progress.run)
        self._has_begun = True

    def _save(self, offset: int) -> None:
        progress = self._progress
        replayer = self.replayer
        progress.offset = offset
        progress.database = replayer.database
        progress.losses = [it for it in progress.losses if it[0] > offset]
        progress.notes = sorted(replayer.left.notes)
        progress.own_libraries = [it.decode("latin-1") for it in replayer.own_libraries.codes]
        progress.claimed = [(number, key.decode("latin-1")) for number, key in replayer.claimed]
        progress.spoiled = [
            (number, key.decode("latin-1"), *why) for (number, key), why in replayer.spoiled.items()
        ]
        self._spool.save(progress)

    def _finish(self) -> None:
        """Remove the checkpoints. If that is interrupted, the next process does the rest."""
        progress = self._progress
        if progress.keys is None:
            progress.is_cut_over = True
            self._save(progress.offset)
            progress.keys = self.replayer.end()
            self._save(progress.offset)
        for remark in progress.remarks:
            self._bar.say(remark)
        self.replayer.report(progress.keys)
        self._spool.clear()

    def _finish_earlier(self, *, may_begin: bool) -> bool:
        """Finish the cut-over of another process; return whether a new run may begin instead.

        The cut-over counts as this command's success only if it happened while this command waited
        for the lock. After an earlier one, the source may have got further writes. That raises
        CommandFailed, unless `may_begin` is set and the cluster's databases are empty.
        """
        if self._progress.run != self._earlier_run:
            self._finish()
            return False
        if self._progress.keys is None:
            self._finish()
        if may_begin and not self.replayer.count_keys():
            return True
        raise CommandFailed(
            "an earlier command has already cut over. If the application has not written to the"
            " source since, run it on eraft. If it has, and has written nothing to eraft that you"
            f" need, {START_AGAIN}"
        )

    # Following

    def _load_snapshot(self, link: ReplicaLink) -> None:
        if self._progress.offset >= 0:
            return
        while not self._spool.history:
            link.check()
            received = f"received {size(link.snapshot_bytes)} of the snapshot"
            self._show(f"waiting for the source: {link.trouble}" if link.trouble else received)
            time.sleep(_IDLE_S)
        offset = self._spool.snapshot_offset
        name = str(self._spool.snapshot(offset))
        self._spool.status = "the snapshot is being loaded"
        with open(name, "rb") as file:
            layout = loading.verify(file, name)
            bar = ProgressBar("import", len(layout.span))
            self.replayer.on_send = lambda _: _check_while_loading(link)
            fields = loading.load_records(file, name, layout, self.replayer, bar)
        self.replayer.checkpoints.flush()
        # A source that is a replica passes its master's stream on, without a SELECT of its own.
        self.replayer.select(max(int(fields.get(b"repl-stream-db", 0)), 0))
        self._save(offset)
        bar.say(f"the snapshot is loaded: {counted(self.replayer.keys, 'key')}, {bar.rate()}")
        if self.replayer.spoiled:
            self._warn(*next(iter(self.replayer.spoiled.items())))

    def _replay(self, link: ReplicaLink) -> None:
        """Replay the writes until the cut-over."""
        spool = self._spool
        replayer = self.replayer
        stream = CommandStream(spool.read_at, self._progress.offset)
        cut_over = CutOver(self._server, link, replayer, partial(self._reach, link, stream))
        reasons = set(replayer.spoiled.values())
        replayer.on_spoiled = partial(self._warn_once, reasons)
        replayer.on_failure = self._on_failure
        saved_s = time.monotonic()
        writes = replayer.writes
        per_s = 0
        is_told = False
        round_bytes = _ROUND_BYTES
        while True:
            start = stream.offset
            received = spool.end
            end = min(received, start + round_bytes)
            self._apply(stream, end)
            # A transaction is replayed only as a whole. If none fitted, the next round is larger.
            round_bytes = (
                2 * round_bytes if stream.offset == start and end < received else _ROUND_BYTES
            )
            link.applied = stream.offset
            if (passed_s := time.monotonic() - saved_s) >= _SAVE_S:
                self._save(stream.offset)
                per_s = round((replayer.writes - writes) / passed_s)
                saved_s = time.monotonic()
                writes = replayer.writes
            # The result is not needed. The call notes the time of the last write.
            cut_over.is_quiet()
            status = self._describe(link, stream, per_s)
            if end == received:
                link.check()
                if not is_told and not link.trouble and link.lag_s < _CAUGHT_UP_S:
                    is_told = True
                    self._bar.say(f"caught up. Stop the application, then: {self._how_to_end}")
                if link.trouble or not spool.is_cut_over_wanted:
                    self._tell_clients([])
                elif why := self._try_cut_over(cut_over):
                    status = f"the cut-over is waiting: {why}"
                else:
                    break
                time.sleep(_IDLE_S)
            self._show(status)
        self._progress.offset = stream.offset
        self._progress.remarks = fetching.settle(replayer)
        if cut_over.clients:
            ignored = "\n  ".join(cut_over.clients)
            self._progress.remarks.append(f"later writes are not copied, although {ignored}")

    def _try_cut_over(self, cut_over: CutOver) -> str:
        ignores_clients = self._spool.are_clients_ignored
        why = cut_over.attempt(ignores_clients=ignores_clients)
        if cut_over.clients and not ignores_clients:
            self._tell_clients(cut_over.clients)
        return why

    def _on_failure(self, failure: Failure, losses: list[Loss]) -> None:
        """Stop if the copy is wrong. Otherwise keep the losses for a later process."""
        if failure.error in _OTHER_VALUE:
            args = failure.commands[failure.indexes[0]]
            key = validation.keys_of(validation.lookup(args), args)[0]
            raise CommandFailed(
                f"{escaped(args[0])} has failed on the key {self._sender.name_of(key)}:"
                f" {escaped(failure.error)}. So the copy differs from the source: {START_AGAIN}"
            )
        self._progress.losses += (
            (offset, number, key.decode("latin-1"), *why) for offset, (number, key), why in losses
        )
        self._spool.save(self._progress)

    def _apply(self, stream: CommandStream, end: int) -> None:
        with restated(ProtocolError, CommandFailed, f"the source's writes in {self._spool.path}"):
            for write in stream.read(end):
                self.replayer.apply(write)
        self.replayer.checkpoints.flush()

    def _reach(self, link: ReplicaLink, stream: CommandStream, info: Info) -> bool:
        """Replay up to the offset in the source's INFO; return whether that was reached."""
        offset = info.number("master_repl_offset")
        deadline_s = time.monotonic() + _ROUND_S
        if info.get("master_replid") != self._spool.history:
            return False
        while self._spool.end < offset and time.monotonic() < deadline_s:
            time.sleep(_IDLE_S)
        self._apply(stream, min(offset, self._spool.end))
        link.applied = stream.offset
        return stream.offset == offset

    # What the user sees

    def _describe(self, link: ReplicaLink, stream: CommandStream, per_s: int) -> str:
        lag = f"lag {link.lag_s:.1f} s ({size(self._spool.end - stream.offset)})"
        spoiled = len(self.replayer.spoiled)
        missing = f", {counted(spoiled, 'key')} not imported" if spoiled else ""
        text = f"{lag}, {per_s} writes/s{missing}"
        if not link.trouble:
            return f"following: {text}"
        return f"no link ({link.trouble}); after a failover, start again with the new master's URL"

    def _show(self, status: str) -> None:
        self._bar.show(lambda: status)
        if status != self._status and time.monotonic() - self._status_s >= _ROUND_S:
            self._status = status
            self._status_s = time.monotonic()
            self._spool.status = status

    def _tell_clients(self, lines: list[str]) -> None:
        """Name the clients that the cut-over waits for, also to the command that asks for it."""
        way_on = "Stop them. If none of them will write, repeat --cut-over with --ignore-clients"
        notice = "the cut-over is waiting: " + "\n  ".join((*lines, way_on)) if lines else ""
        is_early = self._notice and time.monotonic() - self._notice_s < _NOTICE_S
        if notice != self._notice and not (notice and is_early):
            self._notice = notice
            self._notice_s = time.monotonic()
            self._spool.notice = notice
            if notice:
                self._bar.say(notice)

    def _warn_once(self, reasons: set[Reason], key: Key, reason: Reason) -> None:
        if reason not in reasons:
            reasons.add(reason)
            self._warn(key, reason)

    def _warn(self, key: Key, reason: Reason) -> None:
        database, name = key
        self._bar.say(
            f"keys {reason.keys} are left out, such as {shown(name)} in database {database}:"
            f" {reason.advice}. The cut-over will try to fetch them from the source"
        )


def _check_while_loading(link: ReplicaLink) -> None:
    """Raise what has ended the link, unless the snapshot may now be the only good copy."""
    with suppress(lineage.OtherHistory):
        link.check()
