"""The replayer, which translates the writes of a Redis into commands for eraft.

The writes come from an append-only file (`append_only.py`), or from the replication stream of a
live import (`follow/`). Most are sent as they are, with the tag of their database. Some are
rewritten or dropped. A write that eraft cannot execute *spoils* its keys: see `Replayer`.
`Checkpoints` sends the result exactly once.

Each database has a *checkpoint*: the offset in the source's stream up to which it has the writes. A
live import ends with the *cut-over*, which *fetches* the spoiled keys from the source as a whole.
`self.tags` maps each imported database of the source to the tag of its database in the cluster.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable
from typing import Final, NamedTuple

import eraft.node.node  # noqa: F401  declares all commands
from eraft import limits
from eraft.databases import STANDALONE, TAGS
from eraft.quoting import escaped, shown
from eraft.shardkv import replay
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.errors import CommandError, parse_int
from eraft.shardkv.types.row_commands import encode
from eraft.tools import times
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.left_behind import TOO_LARGE, Reason
from eraft.tools.importer.redis_collections import as_dict
from eraft.tools.importer.replay import refusals
from eraft.tools.importer.replay.checkpoints import Checkpoints, Failure
from eraft.tools.importer.replay.command_stream import Write
from eraft.tools.importer.replay.refusals import BY_SNAPSHOT, DELETIONS, written_keys

SPOILED_KEYS = 100_000
"""The replay fails beyond this many spoiled keys, as it has to keep them all in memory."""
Key = tuple[int, bytes]
"""A database of the source, and a name."""

_WITHOUT_EFFECT: Final = frozenset(
    (b"MULTI", b"PING", b"REPLCONF", b"PUBLISH", b"SPUBLISH", b"SCRIPT", b"PFCOUNT", b"PFDEBUG")
)
_BY_EXPIRY: Final = (*DELETIONS, b"HDEL")
"""A Redis sends these for what has expired, also when no client writes."""
_RELATIVE: Final = frozenset((b"EXPIRE", b"PEXPIRE", b"SETEX", b"PSETEX"))
"""The commands whose expiry time counts from the moment at which they run."""
_LARGE_BYTES: Final = limits.COMMAND_SIZE_BYTES - limits.MIB
_OTHER_DATABASE: Final = Reason(
    "that came from another database", "eraft lacks MOVE and COPY DB: use DUMP and RESTORE"
)
_SORTED: Final = Reason(
    "that SORT ... BY ... ALPHA has written", "eraft may order equal weights differently"
)
_DELETED_KEYS: Final = 4096
"""The most keys in one DEL."""
_POPS: Final[dict[bytes, tuple[bytes, Callable[[int], tuple[int, int]]]]] = {
    b"LPOP": (b"LTRIM", lambda count: (count, -1)),
    b"RPOP": (b"LTRIM", lambda count: (0, -count - 1)),
    b"ZPOPMIN": (b"ZREMRANGEBYRANK", lambda count: (0, count - 1)),
    b"ZPOPMAX": (b"ZREMRANGEBYRANK", lambda count: (-count, -1)),
}
"""For a pop with a count: the command that removes the same elements, and its two ranks."""


class Loss(NamedTuple):
    """A key that a failed batch has spoiled, which the stream of writes does not show."""

    offset: int
    key: Key
    reason: Reason


class Replayer(Destination):
    """A destination that also takes the writes after its snapshot.

    A key that eraft cannot hold is *spoiled*: it is deleted here, and so is any key that a write
    makes from it. It counts as left behind unless the source deletes it too, or it is fetched.
    """

    def __init__(self, checkpoints: Checkpoints, only: int | None, into: int | None) -> None:
        super().__init__(checkpoints, STANDALONE, only, into)
        self.checkpoints = checkpoints
        checkpoints.repair = self._repair
        self.spoiled: dict[Key, Reason] = {}
        self.on_spoiled: Callable[[Key, Reason], None] = lambda _key, _reason: None
        self.on_failure: Callable[[Failure, list[Loss]], None] = lambda _failure, _losses: None
        """Called for a failed batch, before its repair replaces the checkpoint that shows it."""
        self.fetched: dict[Key, bool] = {}
        """Spoiled keys that were read from the source since their last write; True if copied."""
        self.claimed: set[Key] = set()
        """The streams that had an XCLAIM. Redis 7.0 does not replicate how far their groups have
        read, so the cut-over corrects that.
        """
        self.writes = 0
        """The number of writes so far that only a client can have caused."""
        self.last_write: list[bytes] = []
        self._end = 0
        """The offset at which the current write ends."""
        self._recalled: deque[Loss] = deque()
        self._is_partial = False
        """Whether more parts of the current write follow."""
        self._others: dict[bytes, Callable[[list[bytes]], None]] = {
            b"SELECT": lambda args: self.select(number_in(args, 1)),
            b"FUNCTION": self._function,
            b"FLUSHALL": lambda _: self._empty(self.tags),
            b"FLUSHDB": lambda _: self._empty([self.database]),
            b"SWAPDB": self._swap,
            b"MOVE": self._move,
            b"COPY": self._copy,
            b"SORT": self._sort,
            **dict.fromkeys(DELETIONS, self._delete),
            **dict.fromkeys(_POPS, self._pop),
        }

    def make_room(self, filled: Callable[[], Collection[int]]) -> None:
        """Empty the databases for --replace. `filled` returns those of the source that have keys.

        A replay needs all its databases empty, but the flag covers only those that get keys.
        """
        numbers = {at: TAGS.index(tag) for at, tag in self.tags.items()}
        occupied = {at for at, it in numbers.items() if self.checkpoints.count(it)}
        if spared := occupied and occupied.difference(filled()):
            raise CommandFailed(
                f"database {numbers[min(spared)]} of the cluster has keys, but the source has none"
                " for it, so --replace keeps them. This import needs empty databases: import each"
                " of the others with --database N, or empty that one with FLUSHDB"
            )
        for at, database in numbers.items():
            self.checkpoints.clear(database, with_keys=at in occupied)

    def leave(self, key: bytes, reason: Reason) -> None:
        """Spoil a key of the selected database that cannot be loaded."""
        self._note((self.database, key), reason)
        # A key whose fetch has failed gets the new reason in place of its first one.
        self.spoiled[self.database, key] = reason

    def _note(self, key: Key, reason: Reason) -> None:
        """Remember a key as spoiled. It keeps its first reason."""
        self.fetched.pop(key, None)
        self.claimed.discard(key)
        if key not in self.spoiled:
            if len(self.spoiled) >= SPOILED_KEYS:
                _, name = key
                raise CommandFailed(
                    f"more than {SPOILED_KEYS} keys cannot be imported, such as {shown(name)}"
                    f" {reason.keys}. An import without --follow, or of a dump.rdb, lists them all"
                )
            self.spoiled[key] = reason
            self.on_spoiled(key, reason)

    def _repair(self, failure: Failure) -> list[bytes]:
        """Spoil the keys that a failure has left wrong; return the commands that delete them."""
        tag = TAGS[failure.database]
        wrong = refusals.wrong_keys(failure)
        (database,) = (number for number, it in self.tags.items() if it == tag)
        losses = [
            Loss(failure.offset, (database, key.removeprefix(tag)), reason)
            for key, reason in wrong.items()
        ]
        self.on_failure(failure, losses)
        for loss in losses:
            self._note(loss.key, loss.reason)
        return _deletions([*wrong])

    def recall(self, losses: Iterable[Loss], offset: int) -> None:
        """Take the losses of an earlier process, whose writes are read again from an offset on."""
        self._recalled = deque(sorted(losses))
        self._end = offset
        self._note_recalled()

    def _note_recalled(self) -> None:
        while self._recalled and self._recalled[0].offset <= self._end:
            _, key, reason = self._recalled.popleft()
            self._note(key, reason)

    def remove(self, keys: Iterable[Key]) -> None:
        """Delete spoiled keys again, of which a fetch may have left an old value or a part."""
        for database, key in keys:
            if len(stored := self.tags[database] + key) <= limits.KEY_SIZE_BYTES:
                self.checkpoints.add(TAGS.index(self.tags[database]), _deletions([stored]))

    def count_keys(self) -> int:
        """Return the number of keys that the databases have."""
        self.checkpoints.flush()
        return sum(self.checkpoints.count(TAGS.index(it)) for it in self.tags.values())

    def end(self) -> int:
        """End the replay, and return the number of keys."""
        keys = self.count_keys()
        self.checkpoints.finish()
        return keys

    def report(self, keys: int) -> None:
        """Note the result of a replay that has ended: its keys, and the spoiled ones."""
        self.keys = keys
        for (database, key), reason in self.spoiled.items():
            self.left.add_key(reason, database, key)

    def apply(self, write: Write) -> None:
        """Take the next write.

        After a resumption, its database may already have it. Then it is not sent, and only updates
        the keys that are remembered here.
        """
        args, self._end = write
        name = args[0].upper()
        if name not in _WITHOUT_EFFECT:
            self._others.get(name, self._write)(args)
        if self._recalled:
            self._note_recalled()

    def correct(self, database: int, args: list[bytes]) -> None:
        """Send an idempotent write that the stream lacks."""
        tag = self.tags[database]
        self.checkpoints.add(
            TAGS.index(tag), [encode(tags.add(validation.lookup(args), args, tag))]
        )

    def _function(self, args: list[bytes]) -> None:
        """Change the libraries in a way that can be repeated, and keep the cluster's own ones."""
        self._count(args)
        action = args[1].upper() if args[1:] else b""
        own = self.own_libraries.codes
        policy = b"".join(args[3:]).upper()
        try:
            if action == b"LOAD":
                self.add_library(args[-1])
            elif action == b"FLUSH" and own:
                self._delete_libraries()
            elif action == b"RESTORE" and own:
                if policy == b"FLUSH":
                    self._delete_libraries()
                # APPEND refuses to replace a library with other code.
                self.checkpoints.request(encode([*args[:3], b"APPEND"]))
            elif action == b"RESTORE" and policy != b"FLUSH":
                self.checkpoints.request(encode([*args[:3], b"REPLACE"]))
            elif action != b"DELETE" or args[-1] not in own:
                self.checkpoints.request(encode(args))
        except admin.Refused as error:
            if action != b"DELETE" or str(error).startswith("NOPERM"):
                self.left.notes.add(f"FUNCTION {escaped(action)}, which eraft refused: {error}")

    def _delete_libraries(self) -> None:
        """Delete the libraries that have come from the source."""
        listed = self.checkpoints.request(admin.encode("FUNCTION", "LIST"))
        names = {as_dict(it)[b"library_name"] for it in listed}
        for name in names - self.own_libraries.codes.keys():
            self._function([b"FUNCTION", b"DELETE", name])

    def _empty(self, databases: Iterable[int]) -> None:
        for database in self.tags.keys() & databases:
            self._count([b"FLUSHDB"])
            self._send(database, [b"FLUSHDB"])
            self.spoiled = {it: why for it, why in self.spoiled.items() if it[0] != database}
            self.fetched = {it: has for it, has in self.fetched.items() if it[0] != database}
            self.claimed = {it for it in self.claimed if it[0] != database}

    def _swap(self, args: list[bytes]) -> None:
        if self.tags.keys() & {number_in(args, 1), number_in(args, 2)}:
            raise CommandFailed(f"the source has run SWAPDB, which eraft lacks: {BY_SNAPSHOT}")

    def _move(self, args: list[bytes]) -> None:
        self._spoil(number_in(args, 2), args[1:2], _OTHER_DATABASE)
        self._write([b"DEL", args[1]])

    def _copy(self, args: list[bytes]) -> None:
        at = _find(args, b"DB", 3)
        if at and (database := number_in(args, at + 1)) != self.database:
            self._spoil(database, args[2:3], _OTHER_DATABASE)
        else:
            self._write(args[:at] + args[at + 2 :] if at else args)

    def _sort(self, args: list[bytes]) -> None:
        """Take a SORT, or spoil its result if that may differ here.

        A pattern may read any spoiled key, and Redis may order equal weights differently.
        """
        by = _find(args, b"BY", 2)
        reason = next((why for it, why in self.spoiled.items() if it[0] == self.database), None)
        if by and b"*" in b"".join(args[by + 1 : by + 2]) and _find(args, b"ALPHA", 2):
            reason = _SORTED
        if reason and refusals.reads_by_pattern(args):
            self._count(args)
            self._spoil(self.database, written_keys(args), reason)
        else:
            self._write(args)

    def _delete(self, args: list[bytes]) -> None:
        """Send a DEL or UNLINK in parts.

        Only the last part advances the checkpoint to the write's end, so a crash repeats all parts.
        """
        for at in range(1, len(args), _DELETED_KEYS):
            self._is_partial = at + _DELETED_KEYS < len(args)
            self._write([args[0], *args[at : at + _DELETED_KEYS]])

    def _pop(self, args: list[bytes]) -> None:
        """Rewrite a pop with a count as a removal by ranks, since its reply could be too large."""
        count = parse_int(args[2]) if len(args) == 3 else None
        if count is not None and count > 0:
            name, ranks = _POPS[args[0].upper()]
            args = [name, args[1], *(b"%d" % it for it in ranks(count))]
        self._write(args)

    def _write(self, args: list[bytes]) -> None:
        """Take a write to keys of the selected database."""
        database = self.database
        tag = self.tags.get(database)
        if tag is None:
            if self.only is None:
                self.left.notes.add(f"the writes to database {database}: eraft has 16 databases")
            return
        try:
            spec = validation.lookup(args)
            if spec.kind is not Kind.WRITE:
                raise CommandFailed(f"the source has sent {spec.name.decode()}: {BY_SNAPSHOT}")
            args = _without_limit(args) if spec.name in (b"XADD", b"XTRIM") else args
            self._count(args, spec)
            if not self._is_small(args, tag, spec):
                self._spoil(database, written_keys(args), TOO_LARGE)
                return
            # This is called only for its CommandError, if eraft refuses these arguments.
            validation.admit(spec, args, tag)
        except CommandError as error:
            self._count(args)
            self._spoil(database, written_keys(args), refusals.reason_for(args, error.reply))
            return
        if (self.spoiled or self.claimed) and self._meets_spoiled(spec, args):
            return
        if spec.name == b"XCLAIM":
            self.claimed.add((database, args[1]))
        self._send(database, *_at_its_time(spec, tags.add(spec, args, tag)))

    def _is_small(self, args: list[bytes], tag: bytes, spec: CommandSpec) -> bool:
        """Return whether a write is within eraft's limits for commands, keys and values."""
        size_bytes = sum(map(len, args)) + 32 * len(args)  # with the headers and the tags
        if size_bytes <= min(self.max_value_bytes, limits.KEY_SIZE_BYTES):
            return True
        keys = validation.keys_of(spec, args)
        return (
            size_bytes <= _LARGE_BYTES
            and len(args) <= 2 * limits.COMMAND_KEYS + limits.KIB
            and max(map(len, args)) <= self.max_value_bytes
            and len(tag) + max(map(len, keys), default=0) <= limits.KEY_SIZE_BYTES
        )

    def _meets_spoiled(self, spec: CommandSpec, args: list[bytes]) -> bool:
        """Update the keys that are remembered; return whether the write has to be left out."""
        keys = [(self.database, it) for it in validation.keys_of(spec, args)]
        if spec.name in (b"RENAME", b"RENAMENX", b"COPY") and keys[0] in self.claimed:
            self.claimed.add(keys[1])
        if spec.name in DELETIONS:
            self.claimed.difference_update(keys)
            for key in keys:
                self.spoiled.pop(key, None)
                self.fetched.pop(key, None)
        reason = next((self.spoiled[it] for it in keys if it in self.spoiled), None)
        if reason is not None:
            self._spoil(self.database, written_keys(args), reason)
        return reason is not None

    def _spoil(self, database: int, keys: list[bytes], reason: Reason) -> None:
        """Remember keys as spoiled, and delete those in the cluster that were not spoiled yet."""
        tag = self.tags.get(database)
        if tag is None:
            return
        new = [it for it in keys if (database, it) not in self.spoiled]
        for key in keys:
            self._note((database, key), reason)
        if stored := [tag + it for it in new if len(tag + it) <= limits.KEY_SIZE_BYTES]:
            self._send(database, [b"DEL", *stored])

    def _count(self, args: list[bytes], spec: CommandSpec | None = None) -> None:
        """Count a write as a client's, unless the source may have sent it for an expiry."""
        if spec is None or spec.name not in _BY_EXPIRY:
            self.writes += 1
            self.last_write = args

    def _send(self, database: int, *commands: list[bytes]) -> None:
        """Queue the commands of the current write, unless an earlier process has applied it."""
        target = TAGS.index(self.tags[database])
        if self._end > self.checkpoints.offsets[target]:
            # Until the last part of a write, the checkpoint stays just before the write's end.
            offset = self._end - 1 if self._is_partial else self._end
            self.checkpoints.add(target, [*map(encode, commands)], offset)


def _deletions(stored: list[bytes]) -> list[bytes]:
    starts = range(0, len(stored), _DELETED_KEYS)
    return [encode([b"DEL", *stored[at : at + _DELETED_KEYS]]) for at in starts]


def number_in(args: list[bytes], index: int) -> int:
    """Return the number at an index of a command that the source has sent."""
    number = parse_int(args[index]) if index < len(args) else None
    if number is None:
        raise CommandFailed(f"the source sent {escaped(args[0])} without a valid number")
    return number


def _find(args: list[bytes], word: bytes, start: int) -> int:
    """Return the index of an option, 0 if it is missing."""
    return next((at for at in range(start, len(args)) if args[at].upper() == word), 0)


def _without_limit(args: list[bytes]) -> list[bytes]:
    """Drop the LIMIT of XADD or XTRIM. Redis replicates an exact trim, which ignores it."""
    at = 2
    while at < len(args):
        word = args[at].upper()
        if word == b"LIMIT":
            return args[:at] + args[at + 2 :]
        if word in (b"MAXLEN", b"MINID"):
            at += 3 if args[at + 1 : at + 2] in ([b"="], [b"~"]) else 2
        elif word.isalpha():
            at += 1
        else:  # the id
            break
    return args


def _at_its_time(spec: CommandSpec, args: list[bytes]) -> list[list[bytes]]:
    """Return the commands for a write.

    The clock of a replay stands at `replay.EARLIEST_MS`, so that no key expires. If the write
    depends on the time, the clock is set before it, and set back after it.
    """
    if spec.name == b"XCLAIM" and (at := _find(args, b"TIME", 6)):
        clock_ms = max(number_in(args, at + 1), replay.EARLIEST_MS)
    elif _is_relative(spec.name, args):  # it counts from now, as when Redis loads such a file
        clock_ms = times.now_ms()
    else:
        return [args]
    return [[replay.CLOCK, b"%d" % clock_ms], args, [replay.CLOCK, b"%d" % replay.EARLIEST_MS]]


def _is_relative(name: bytes, args: list[bytes]) -> bool:
    if name == b"SET":
        return any(it.upper() in (b"EX", b"PX") for it in args[3:])
    if name == b"RESTORE":
        return args[2] != b"0" and not _find(args, b"ABSTTL", 4)
    return name in _RELATIVE
