"""Import of the keys of a running Redis, Valkey or Redis Cluster.

`copy` scans each master, and reads its keys with ordinary commands. It is not a snapshot, so it
then reads the source again, and reports any change. A live import uses `copy_keys` for the keys
that it could not replay.

The keys go to a `Destination`, which sends them to the cluster. A `Cutter` cuts a collection into
pieces that each fit one command. A *flaw* is a reason why the copy may lack keys or writes, and a
`Waiver` is a flag that accepts one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final

from eraft import limits
from eraft.databases import DATABASES
from eraft.quoting import shown
from eraft.shardkv.errors import INT64_MAX
from eraft.shardkv.types import pieces
from eraft.shardkv.types.elements import Element
from eraft.shardkv.types.pieces import Cutter, Piece
from eraft.shardkv.types.value_types import HASH, STREAM
from eraft.tools import times
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import source
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.digests import Digest
from eraft.tools.importer.left_behind import PRODUCER_IDS, TOO_LARGE, UNSERVED, LeftBehind, of_type
from eraft.tools.importer.redis_collections import SOURCES, Ask, has_producer_ids, with_field_ttls
from eraft.tools.importer.soundness import flaws, readings, servers
from eraft.tools.importer.soundness.flaws import Waiver
from eraft.tools.importer.soundness.readings import Readings
from eraft.tools.importer.source import Info, Master, Server
from eraft.tools.terminal.progress_bar import ProgressBar

_WRONG_TYPE: Final = "WRONGTYPE"
_NAMES: Final = 500
"""The keys that `copy_keys` reads with one pipeline."""
_NOT_NOW: Final = ("BUSY", "LOADING", "MASTERDOWN")
"""The codes of a source that has a command, but cannot run it at the moment."""
_GONE: Final = -2
"""The answer to PTTL for a key that does not exist."""
_FIELDS_EXPIRE: Final = ("subexpiry", "keys_with_volatile_items")
"""The counts in INFO, of Redis and of Valkey, which show that some hash fields expire."""
_HISTORY: Final = ("run_id", "rdb_changes_since_last_save", "rdb_last_save_time")
"""The fields of INFO of which at least one changes with each write to a Redis."""

MakeRoom = Callable[[str, Callable[[], Collection[int]]], None]
"""See `Target.make_room`."""


def copy(
    server: Server,
    destination: Destination,
    ahead_ms: int = 0,
    waivers: Collection[Waiver] = (),
    make_room: MakeRoom = lambda _fingerprint, _filled: None,
) -> ProgressBar:
    """Copy the keys and functions. The cluster's wall clock is `ahead_ms` ahead of this one."""
    masters, found = servers.inspect(server)
    flaws.enforce(found, waivers, CommandFailed)
    make_room(_fingerprint(server, masters), partial(filled, server, masters, destination.tags))
    read = partial(_read, server, masters, ahead_ms)
    bar = ProgressBar("import")
    if Waiver.INEXACT in waivers:
        read(destination, bar, None)
    else:
        with readings.temporary() as noted:
            libraries = read(destination, bar, noted)
            noted.is_second = True
            later = read(destination.without_effect(), ProgressBar("check"), noted)
            if changed := noted.changed_key(times.now_ms() + ahead_ms):
                database, key = changed
                destination.left.notes.add(_inexact(f"the key {shown(key)} in database {database}"))
            elif later != libraries:
                destination.left.notes.add(_inexact("its functions"))
    destination.left.notes.update(_changes(server, masters, waivers))
    return bar


def _inexact(what: str) -> str:
    return (
        f"the source's changes during the copy, such as to {what}. So the copy may lack even jobs"
        " that nobody has touched. Stop the source's writers and workers and import again, or let"
        " them run and use --follow. Both need --replace, which deletes all keys of the imported"
        f" databases first. {Waiver.INEXACT} accepts a copy like this one"
    )


def _read(
    server: Server,
    masters: list[Master],
    ahead_ms: int,
    destination: Destination,
    bar: ProgressBar,
    noted: Readings | None,
) -> set[bytes]:
    """Give all keys and libraries to a destination; return the code of the libraries."""
    shares = [0.0] * len(masters)
    destination.on_send = bar.add
    bar.share = lambda: sum(shares) / len(shares)
    libraries: set[bytes] = set()
    for done, master in enumerate(masters):
        with source.connect(master, server) as connection:
            copier = _Copier(connection, destination, ahead_ms, noted)
            for share in copier.copy_all():
                shares[done] = share
            listed = _ask(connection, destination.left, "FUNCTION", "LIST", "WITHCODE")
            libraries.update(library[-1] for library in listed or ())
    for code in sorted(libraries):
        destination.add_library(code)
    return libraries


def _fingerprint(server: Server, masters: list[Master]) -> str:
    """Return a text that stays the same only while the source does, "" if INFO gives none.

    An import must not be continued after a write: the cluster could keep a job that the source has
    finished since. A save also changes the text, which only costs the user a flag.
    """
    fields = []
    for master in masters:
        with source.connect(master, server) as connection:
            info = Info.read(_ask(connection, LeftBehind(), "INFO"))
        # An eraft source has these fields, but they do not count its writes.
        if "eraft_version" in info or not info.keys() >= {*_HISTORY}:
            return ""
        fields += [info.get(it, "") for it in (*_HISTORY, "rdb_saves")]
    return " ".join(fields)


def filled(server: Server, masters: list[Master], imported: Collection[int]) -> set[int]:
    """Return those of some databases in which the source has keys."""
    found = set()
    for master in masters:
        with source.connect(master, server) as connection:
            for database in imported:
                # The source may lack the database, and a Redis Cluster may lack SELECT.
                if database and isinstance(_reply(connection, "SELECT", database), admin.Refused):
                    continue
                if _unless_refused(_reply(connection, "DBSIZE")):
                    found.add(database)
    return found


def _reply(connection: admin.Connection, *command: str | int) -> Any:
    return source.ask_all(connection, [command])[0]


def copy_keys(connection: admin.Connection, destination: Destination, names: list[bytes]) -> None:
    """Copy some keys of the destination's selected database, with the source's expiry times."""
    source.select(connection, destination.database)
    copier = _Copier(
        connection, destination, source.clock_ahead_ms(partial(connection.call, "TIME"))
    )
    for start in range(0, len(names), _NAMES):
        copier.copy(names[start : start + _NAMES])


def _changes(server: Server, masters: list[Master], waivers: Collection[Waiver]) -> Iterator[str]:
    """Yield notes about flaws that have arisen during the copy, which reads master by master."""
    now = servers.inspect(server)
    for flaw in now.flaws:
        if flaw.refuses(waivers):
            yield f"possibly more, because by now {flaw.what}: {flaw.advice}, and import again"
    if now.masters != masters:
        yield "possibly more, because the masters or their slots have changed: import again"


def _sizes(connection: admin.Connection, info: Info) -> dict[int, int]:
    """Return the number of keys by database.

    Databases that INFO does not list are asked too, as the INFO of an eraft source may lag.
    """
    sizes = {0: 0} | info.sizes
    with suppress(admin.Refused):  # the source has no more databases
        for database in sorted(range(DATABASES) - sizes.keys()):
            connection.call("SELECT", database)
            keys = _reply(connection, "DBSIZE")
            source.select(connection, 0)
            if _unless_refused(keys):
                sizes[database] = keys
    return sizes


def _ask(connection: admin.Connection, left: LeftBehind, *words: str) -> Any:
    """Return the reply to a command, None if the source lacks or refuses it."""
    try:
        return connection.call(*words)
    except admin.Refused as error:
        if words[0] == "INFO" or str(error).startswith("NOPERM"):  # before Redis 7: no functions
            left.notes.add(f"possibly more, because the source refuses {' '.join(words)}: allow it")
        elif str(error).startswith(_NOT_NOW):
            left.notes.add(f"possibly more, because {' '.join(words)} has failed: {error}")
        return None


class _Copier:
    """The copying of the keys of one master.

    Expiry times stay as they are, unless the clocks of the source and the cluster disagree.
    """

    def __init__(
        self,
        connection: admin.Connection,
        destination: Destination,
        ahead_ms: int,
        noted: Readings | None = None,
    ) -> None:
        self._noted = noted
        self._connection = connection
        self._ask_all = partial(source.ask_all, connection)
        self._destination = destination
        self._info = Info.read(_ask(connection, destination.left, "INFO", "keyspace"))
        counts = (
            it.get(name) for it in self._info.records("db").values() for name in _FIELDS_EXPIRE
        )
        self._fields_expire = any(it not in (None, "0") for it in counts)
        self._ahead_ms = ahead_ms
        shift_ms = ahead_ms - source.clock_ahead_ms(lambda: connection.call("TIME"))
        self._shift_ms = shift_ms if abs(shift_ms) > limits.CLOCKS_AGREE_MS else 0
        """What is added to the source's expiry times, so that they fit the cluster's clock."""
        # Redis has PEXPIRETIME only from version 7 on. A redirection also shows that it is known.
        (reply,) = self._ask_all([("PEXPIRETIME", "")])
        is_lacking = isinstance(reply, admin.Refused) and not servers.is_redirect(reply)
        self._expiry = "PTTL" if is_lacking else "PEXPIRETIME"
        """The command that reads a key's expiry time."""

    def copy_all(self) -> Iterator[float]:
        """Copy the databases that the destination takes; yield the share that is done."""
        connection = self._connection
        destination = self._destination
        only = self._destination.only
        sizes = _sizes(connection, self._info) if only is None else {only: 0}
        total = sum(
            keys for it, keys in (sizes | self._info.sizes).items() if it in destination.tags
        )
        done = 0
        for database, keys in sorted(sizes.items()):
            destination.select(database)
            # If the database is not imported, its keys may count as left behind.
            if destination.admit(keys):
                if database:
                    source.select(connection, database)
                for names in source.scan(connection):
                    done += len(names)
                    self.copy(names)
                    yield done / max(total, done)

    def _expiry_ms(self, reply: int) -> int:
        """Return the expiry time in the cluster, 0 for none, from a reply to `_expiry`."""
        if reply < 0:
            return 0
        later_ms = times.now_ms() + self._ahead_ms if self._expiry == "PTTL" else self._shift_ms
        return min(max(reply + later_ms, 1), INT64_MAX)

    def copy(self, names: list[bytes]) -> None:
        """Copy those of some keys of the selected database that exist."""
        for name in [it for it in names if len(it) > limits.KEY_SIZE_BYTES]:
            self._destination.leave(name, TOO_LARGE)
            names.remove(name)
        others = self._read_strings(names)
        cutters = []
        types = self._ask_all([("TYPE", it) for it in others])
        for name, kind in zip(others, types, strict=True):
            if servers.is_redirect(kind):
                self._destination.leave(name, UNSERVED)
            elif _unless_refused(kind) in pieces.TYPES:
                cutters.append(Cutter(name, pieces.TYPES[kind]))
            elif kind != b"none":
                self._destination.leave(name, of_type(kind.decode(errors="replace")))
        firsts = [SOURCES[it.type].first(it.key) for it in cutters]
        replies = self._ask_all([*firsts, *((self._expiry, it.key) for it in cutters)])
        times = [_unless_refused(it) for it in replies[len(cutters) :]]
        expiries_ms = [None if it == _GONE else self._expiry_ms(it) for it in times]
        for cutter, first, expiry_ms in zip(cutters, replies, expiries_ms, strict=False):
            if expiry_ms is not None:
                self._read_collection(cutter, first, expiry_ms)
        self._destination.flush()

    def _read_strings(self, names: list[bytes]) -> list[bytes]:
        """Copy the small strings; return the keys of other types, and those of large strings."""
        small = list[bytes]()
        others = list[bytes]()
        for name, size in zip(names, self._ask_all([("STRLEN", it) for it in names]), strict=True):
            fits = isinstance(size, int) and size <= self._destination.max_value_bytes
            (small if fits else others).append(name)
        replies = self._ask_all(
            [(command, it) for it in small for command in (self._expiry, "GET")]
        )
        expiries_ms = [self._expiry_ms(_unless_refused(it)) for it in replies[::2]]
        for name, expiry_ms, value in zip(small, expiries_ms, replies[1::2], strict=True):
            if isinstance(value, admin.Refused) and str(value).startswith(_WRONG_TYPE):
                others.append(name)
            elif _unless_refused(value) is None:
                continue
            elif len(value) > self._destination.max_value_bytes:  # it has grown, and may be cut off
                others.append(name)
            else:
                self._note(name, hash(value), expiry_ms)
                self._destination.add_string(name, value, expiry_ms)
        return others

    def _note(self, key: bytes, digest: int, expiry_ms: int, field: bytes | None = None) -> None:
        if self._noted is not None:
            self._noted.note(self._destination.database, key, digest, expiry_ms, field)

    def _read_collection(self, cutter: Cutter, first: Any, expiry_ms: int) -> None:
        key = cutter.key
        call = self._connection.call
        asked_again = False
        digest = Digest(cutter.type)

        def ask(*command: Any) -> Any:
            nonlocal asked_again
            asked_again = True
            return call(*command)

        def elements() -> Iterator[Element]:
            for element in self._elements(ask, cutter, first):
                if cutter.type is HASH and len(element) > 2:
                    field, value, time_ms = element
                    gone_ms = min(int(time_ms), expiry_ms or INT64_MAX)
                    self._note(key, hash(value), gone_ms, field)
                elif self._noted is not None:
                    digest.add(element)
                yield element

        def last() -> Piece | None:
            time_ms = expiry_ms
            # If reading took further commands, the key may have changed its TTL or gone meanwhile.
            if asked_again:
                reply: Any = call(self._expiry, key)
                if reply == _GONE:
                    return None
                time_ms = self._expiry_ms(reply)
            # A hash whose fields all expire goes with the last of them.
            if digest.elements:
                self._note(key, digest.value, time_ms)
            return cutter.finish(time_ms)

        self._destination.add_collection(cutter, elements(), last)

    def _elements(self, ask: Ask, cutter: Cutter, first: Any) -> Iterator[Element]:
        key = cutter.key
        try:
            elements = SOURCES[cutter.type].elements(ask, key, _unless_refused(first))
            if cutter.type is HASH and self._fields_expire:
                elements = with_field_ttls(ask, key, elements, self._shift_ms)
            yield from elements
            if cutter.type is STREAM and has_producer_ids(ask, key):
                self._destination.left.notes.add(PRODUCER_IDS)
        except admin.Refused as error:
            # An error is expected if the key was deleted while it was read.
            if ask("PTTL", key) != _GONE:
                raise CommandFailed(f"the key {shown(key)} cannot be copied: {error}") from error


def _unless_refused(reply: Any) -> Any:
    """Return a reply of a pipeline, or raise it if it is an error."""
    if isinstance(reply, admin.Refused):
        if str(reply).startswith("NOPERM"):
            raise admin.Refused(f"{reply}, at the source: give its user `~* +@read`")
        raise reply
    return reply
