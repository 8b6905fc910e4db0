"""The restore of one database behind its fence, while the other databases serve.

A fenced database refuses all commands except those of the restore (`eraft.shardkv.fence`). The
fence stores a *checkpoint*, which has all that another run needs to resume. Each request takes
effect only if the checkpoint has the expected value, and then sets a new one. So a repeated request
takes effect once, and a run that another one has taken over has no further effect.

`partial_restore.py` calls `check`, `begin` and `load`, in that order.

A request (`replay_request.send`) returns the checkpoint, the number of the database's keys, the
first error, and the log position of the command that has fenced the database. If one of its
commands fails, the checkpoint gets the prefix `replay.FAILED`. No checkpoint equals `NEVER`, so a
request that expects this value changes nothing.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import chain, islice
from typing import Annotated, Final

import orjson

from eraft import schema
from eraft.databases import BUCKET_OF
from eraft.metaserver.users import DEFAULT
from eraft.quoting import counted, shown
from eraft.shardkv import fence, replay
from eraft.shardkv.types import row_commands
from eraft.tools.backup import group_copies, replay_request
from eraft.tools.backup.command_reader import Command
from eraft.tools.backup.command_sender import CommandSender
from eraft.tools.backup.replay_request import NEVER
from eraft.tools.backup.selection import Selection
from eraft.tools.cluster_client.credentials import mine
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed

_FENCED: Final = -2
"""The first stage: the database is fenced, but its keys are as the clients have left them."""
_CLEARING: Final = -1
"""The second stage: the old keys are being deleted."""
_ALL: Final = b"*"
_FLUSH: Final = row_commands.encode([b"FLUSHDB"])


@dataclass(frozen=True, slots=True)
class _Checkpoint:
    backup: str
    """A hash of the backup, and of the database that is taken from it."""
    match: Annotated[str, lambda value, _: str(value)]
    """The pattern of the selected keys, in hexadecimal."""
    gid: int
    """The group whose log has the fence."""
    loaded: Annotated[int, schema.whole(_FENCED, schema.U63)] = _FENCED
    """The number of commands that are loaded, or `_FENCED` or `_CLEARING`."""
    # The nonce keeps a checkpoint from coming twice, so that a late request has no effect.
    nonce: str = field(default="", compare=False)


_CODEC: Final = schema.Codec(_Checkpoint)


class OtherRestore(CommandFailed):
    """The database or the cluster is closed for another backup, or for other keys."""


class DatabaseRestore:
    """One run on the database `selection.into`, while that does not move."""

    def __init__(self, nodes: Nodes, sender: CommandSender, selection: Selection) -> None:
        assert selection.into is not None, "the flags name a database"
        self.database = selection.into
        self.is_fenced = False
        self._value = b""
        """The value of the fence as this run last saw it. The next request expects it."""
        self._nodes = nodes
        self.sender = sender
        self._selection = selection
        user = group_copies.copy_accounts(nodes).users.get(mine.user or DEFAULT)
        self.has_all_keys = user is not None and "~*" in user.keys
        """Whether the user's right to one key proves the right to all."""
        self._read()

    @property
    def position(self) -> str:
        """GROUP:INDEX:NUMBER of the command that has fenced the database."""
        return f"{self._state.gid}:{self._position.decode()}"

    def check(self, backup: str, commands: Iterable[bytes], *, replaces: bool) -> None:
        """Raise CommandFailed if the run would be refused at any step. Nothing is changed."""
        match = self._selection.match.hex()
        found = self._checkpoint()
        value = self._value
        if found is None:
            if self._is_importing():
                raise CommandFailed(f"database {self.database} has an unfinished import")
            self._check_old_keys(replaces=replaces)
            gid = group_copies.current_table(self._nodes).owner(BUCKET_OF[self.database])
            found = _Checkpoint(backup, match, gid)
        elif (found.backup, found.match) != (backup, match):
            raise OtherRestore(
                f"database {self.database} has an unfinished restore of another backup or other"
                f" keys ({shown(bytes.fromhex(found.match))}): repeat that, or give --abandon"
            )
        else:
            loaded = counted(max(found.loaded, 0), "command")
            print(f"the unfinished restore resumes after {loaded} of the backup", flush=True)
        self._state = found
        # `begin` expects the value that was checked, so it fails if another run has begun since.
        self._value = value
        # At later stages, a full disk could refuse this check before the flush has made room.
        if found.loaded == _FENCED:
            self._check_rights(chain(self._flush_if_all(), commands))

    def _flush_if_all(self) -> list[bytes]:
        return [_FLUSH] if self._selection.match == _ALL else []

    def _is_importing(self) -> bool:
        """Return whether an unfinished import has its own checkpoint in the database."""
        key = replay.CHECKPOINTS[self.database]
        with suppress(CommandFailed):  # the user may lack this key, and the fence checks again
            return bool(replay_request.send(self.sender.request, key, NEVER, b"", [])[0])
        return False

    def _check_old_keys(self, *, replaces: bool) -> None:
        """Raise CommandFailed if the database has selected keys that this run may not delete."""
        if not replaces:
            self._refuse_keys()
        elif self._selection.match != _ALL:
            self._check_rights(islice(self._deletions(), 1 if self.has_all_keys else None))

    def _check_rights(self, commands: Iterable[bytes]) -> None:
        """Have the cluster authorize the commands. None runs, as no checkpoint equals NEVER."""
        for batch in replay_request.batched(commands):
            replay_request.send(self.sender.request, fence.KEYS[self.database], NEVER, b"", batch)

    def begin(self, *, replaces: bool) -> None:
        """Fence the database after `check`, or take over the unfinished run."""
        self._advance(self._state)
        if self._state.loaded == _FENCED:
            try:
                self._check_old_keys(replaces=replaces)  # clients have written since `check`
            except CommandFailed:
                self._open()
                raise

    def load(self, batches: Iterable[list[Command]]) -> None:
        """Replace the selected keys by these, and let the clients in."""
        if self._state.loaded < 0:
            self._clear()
        commands = (it.data for commands in batches for it in commands)
        for batch in replay_request.batched(islice(commands, self._state.loaded, None)):
            self._advance(replace(self._state, loaded=self._state.loaded + len(batch)), batch)
        self._open()

    def abandon(self) -> bool:
        """Delete what an unfinished run has loaded, and let the clients in.

        Return whether that run had begun to change keys.
        """
        found = self._checkpoint()
        if found is None:
            raise CommandFailed(f"database {self.database} has no unfinished restore")
        self._selection = replace(self._selection, match=bytes.fromhex(found.match))
        self._advance(found)
        if found.loaded != _FENCED:
            self._clear()
        self._open()
        return found.loaded != _FENCED

    def _clear(self) -> None:
        """Delete the selected keys, and set the checkpoint to the start of the load."""
        clearing = replace(self._state, loaded=_CLEARING)
        if self._selection.match != _ALL:
            for batch in replay_request.batched(self._deletions()):
                self._advance(clearing, batch)
        self._advance(replace(clearing, loaded=0), self._flush_if_all())

    def _deletions(self) -> Iterator[bytes]:
        return (it.data for it in self._selection.deletions(self._nodes))

    def _refuse_keys(self) -> None:
        """Raise CommandFailed if the database has any selected key."""
        if self._selection.match == _ALL:
            # A node that has just started cannot tell the number of keys yet.
            while self._keys == replay.UNCOUNTED:
                time.sleep(replay_request.COUNT_AGAIN_S)
                self._read()
            keys = self._keys
            what = ""
        else:
            keys = sum(1 for _ in self._deletions())
            what = " under that pattern"
        if keys:
            raise CommandFailed(
                f"database {self.database} has {counted(keys, 'key')}{what}: give --replace to"
                " delete what is there, or --into with an empty database"
            )

    def _checkpoint(self) -> _Checkpoint | None:
        """Return the checkpoint of an unfinished run. One that has failed begins anew."""
        if not self.is_fenced:
            return None
        text = self._value.removeprefix(replay.FAILED)
        found = _CODEC.read(schema.document(text, "the fence"), "the fence")
        return found if text == self._value else replace(found, loaded=_CLEARING)

    def _advance(self, state: _Checkpoint, commands: Iterable[bytes] = ()) -> None:
        """Execute commands, and set the next checkpoint in the same step."""
        self._state = replace(state, nonce=secrets.token_hex(8))
        self._set(orjson.dumps(self._state), [*commands])

    def _open(self) -> None:
        """Remove the fence, so that the database serves its clients again."""
        self._set(fence.OPEN + secrets.token_hex(8).encode(), [])

    def _set(self, wanted: bytes, commands: list[bytes]) -> None:
        """Execute commands, and set the fence to `wanted`; CommandFailed unless both succeed."""
        self.is_fenced = True  # if the request fails, its outcome is unknown
        error = self._request(self._value, wanted, commands)
        if self._value == replay.FAILED + wanted:
            why = (error or b"a command has failed").decode(errors="replace")
            raise CommandFailed(f"the cluster refuses a key of the backup: {why}")
        if self._value != wanted:
            self.is_fenced = False
            raise CommandFailed(f"another restore has taken over database {self.database}")

    def _read(self) -> None:
        self._request(NEVER, b"", [])

    def _request(self, expected: bytes, wanted: bytes, commands: list[bytes]) -> bytes | None:
        """Send a request, and note the state in its reply; return the first error of a command."""
        key = fence.KEYS[self.database]
        reply = replay_request.send(self.sender.request, key, expected, wanted, commands)
        self._value = reply[0]
        self._keys: int = reply[1]
        self._position: bytes = reply[3]
        self.is_fenced = fence.Fence(self._value).is_up
        error: bytes | None = reply[2]
        return error
