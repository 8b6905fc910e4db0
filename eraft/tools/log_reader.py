"""The unapplied entries in the log of a stopped node, with their commands as text.

An operator needs them if a command stops every replica that applies it. The command is then
skipped by its position GROUP:INDEX:NUMBER, which this module shows, with warnings about what
skipping it would mean. `eraft log` calls `read_log`.

A logged command may contain others: a relayed batch, a transaction, or an idempotent request.
`Command.within` lists those around a command, and `Command.commands` has those in it. The last of
the `args` of a batch or an idempotent request has its replies, if the leader has executed it in
advance and has logged only its writes.
"""

import glob
import os
import re
from collections.abc import Iterator
from contextlib import closing
from typing import Any, Final

from eraft._impl import entry_log
from eraft.errors import ConfigError, InvariantViolation
from eraft.raft.kinds import COMMANDS
from eraft.shardkv import batches, idempotency, logged_commands, transactions
from eraft.shardkv.logged_commands import Command
from eraft.storage.directory import open_directory
from eraft.storage.log_files import DiskFiles
from eraft.storage.replica_rows import ReplicaRows, RocksStore
from eraft.storage.write_ahead_log import LogOptions, WriteAheadLog
from eraft.tools.failures import CommandFailed
from eraft.types import METASERVER_GID

_IDENTITY: Final = "identity.json"
_SHOWN_ARGS: Final = 12
_SHOWN_BYTES: Final = 64
_ESCAPES: Final = {
    **{byte: f"\\x{byte:02x}" for byte in (*range(0x20), *range(0x7F, 0x100))},
    **{ord(char): f"\\{char}" for char in '"\\'},
}
"""The escapes that redis-cli reads between double quotes."""
_WORD: Final = re.compile(rb"[A-Z_.|]+")
_LATER: Final = "if %s or a later command is a script, its writes may depend on this command"

Shown = dict[str, Any]
"""A group, an entry or a command, as `--json` prints it."""


def _check_directory(path: str) -> None:
    """Raise ConfigError unless the directory is a node's, and this user should open it."""
    try:
        os.stat(os.path.join(path, _IDENTITY))
    except (FileNotFoundError, NotADirectoryError):  # `open_directory` would advise to format it
        within = sorted(glob.glob(os.path.join(glob.escape(path), "*", _IDENTITY)))
        hint = f"; did you mean {' or '.join(map(os.path.dirname, within))}?" if within else ""
        raise ConfigError(f"{path} is not the data directory of a node{hint}") from None
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}") from error
    if os.stat(path).st_uid != 0 and os.geteuid() == 0:
        raise ConfigError(f"run this as the owner of {path}: its node cannot open root's files")


def read_log(path: str, selection: tuple[int, ...]) -> list[Shown]:
    """Open the log and the store as a start does, and return the selected groups.

    `selection` has as many as are given of a gid, an entry's index, and a command's number.
    """
    _check_directory(path)
    with (
        open_directory(path, keeps_modes=True) as directory,
        closing(DiskFiles(directory.log_path)) as files,
        closing(WriteAheadLog.open(files, LogOptions(directory.identity.store_id))) as log,
        closing(RocksStore(directory.state_path)) as store,
    ):
        gids = sorted(log.groups.keys() - {METASERVER_GID})
        if selection and selection[0] not in gids:
            raise CommandFailed(f"{path} has no replica of group {selection[0]}")
        return [_group(log, store, gid, *selection[1:]) for gid in selection[:1] or gids]


def _group(
    log: WriteAheadLog, store: RocksStore, gid: int, index: int = 0, number: int = 0
) -> Shown:
    logged = log.groups[gid]
    if logged.state.quarantined:
        return {"gid": gid, "quarantined": logged.state.quarantined, "entries": []}
    rows = ReplicaRows(store, logged.state.generation)
    rows.recover()
    applied, term, _ = rows.applied()
    entries = log.load(gid, applied, term)
    if index and index <= applied:
        raise CommandFailed(f"this replica has already applied entry {index} (now at {applied})")
    if index > entries.last_index:
        raise CommandFailed(f"this replica has no entry {index}: it ends at {entries.last_index}")
    indexes = [index] if index else range(applied + 1, entries.last_index + 1)
    return {
        "gid": gid,
        "quarantined": "",
        "applied": applied,
        "commit": max(logged.hard_state.commit, applied),
        "last_index": entries.last_index,
        "entries": [_entry(gid, entries, it, number) for it in indexes],
    }


def _entry(gid: int, entries: entry_log.EntryLog, index: int, number: int) -> Shown:
    commands: list[Shown] = []
    problem = ""
    try:
        if entries.kind(index) == COMMANDS:
            for command in logged_commands.numbered(entries.payload(index)):
                if number in (0, command.number):
                    commands.append(_command(f"{gid}:{index}", command, in_full=bool(number)))
                # The selected command gets a warning if another outermost command follows it.
                elif commands and not command.within:
                    commands[0]["warnings"].append(_LATER % f"{gid}:{index}:{command.number}")
                    break
    except InvariantViolation as error:  # also the entries of a program's own state machine
        problem = str(error)
    if number and not commands:
        raise CommandFailed(f"entry {index} has no command {number}")
    return {"index": index, "term": entries.term(index), "commands": commands, "problem": problem}


def command_text(args: list[bytes], *, in_full: bool = False) -> str:
    """Return a command as redis-cli reads it, or only the beginnings of its arguments."""
    words = [_quoted(it, in_full) for it in (args if in_full else args[:_SHOWN_ARGS])]
    if _WORD.fullmatch(args[0]):
        words[0] = args[0].decode()
    if len(words) < len(args):
        words.append(f"... ({len(args) - 1} arguments)")
    return " ".join(words)


def _command(entry: str, command: Command, in_full: bool) -> Shown:
    return {
        "position": f"{entry}:{command.number}",
        "text": command_text(command.args, in_full=in_full),
        "within": [f"{entry}:{it.number}" for it in command.within],
        "warnings": list(_warnings(entry, command)) if in_full else [],
    }


def _quoted(arg: bytes, in_full: bool) -> str:
    """Return a client's bytes so that they can do nothing to a terminal."""
    shown = arg if in_full else arg[:_SHOWN_BYTES]
    rest = f"... ({len(arg)} bytes)" if len(shown) < len(arg) else ""
    return f'"{shown.decode("latin-1").translate(_ESCAPES)}"{rest}'


def _warnings(entry: str, command: Command) -> Iterator[str]:
    """Yield what an operator has to know before skipping a command."""
    if command.commands is not None:
        yield "skipping it skips all the commands in it"
    elif command.args[0].startswith(b"_"):
        yield "it is an internal command: without it, a bucket move may lose keys or never end"
    for outer in command.within:
        name = outer.args[0]
        position = f"{entry}:{outer.number}"
        if name in transactions.LOGGED:
            yield (
                "it is part of a transaction or script, whose other writes take effect without it;"
                f" {position} skips all of them"
            )
        elif name == batches.BATCH and outer.args[-1]:
            yield (
                f"it may be part of a transaction or script: the writes in {position} do not show"
                " where one ends, and the others take effect without it"
            )
        if name in (batches.BATCH, idempotency.ONCE) and outer.args[-1]:
            yield f"{position} caches its replies, so a client may still get a success reply"
