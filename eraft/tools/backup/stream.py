"""A backup on standard output or input, which needs no disk space on this machine.

The stream is a tar archive. Its first member has the format and the mode. Members with whole
commands follow, as tar needs each size in advance. Then come the users and the manifest.
"""

from __future__ import annotations

import hashlib
import io
import itertools
import re
import tarfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import BinaryIO, Final

from eraft import limits
from eraft.databases import CLUSTER, MODES
from eraft.metaserver.users import Accounts
from eraft.tools.backup import collection_pieces, command_reader, group_copies
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import Command, Damaged
from eraft.tools.backup.format import Manifest, Part
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.terminal.progress_bar import ProgressBar

_NAME: Final = "standard input"
_FIRST: Final = "eraft-backup"
_HEADS: Final = {
    (version, mode): f"{version}\n".encode() if mode == CLUSTER else f"{version} {mode}\n".encode()
    for version in range(1, backup_format.FORMAT + 1)
    for mode in MODES
}
"""The contents of the first member."""
_FORMATS: Final = {head: kind for kind, head in _HEADS.items()}
# The name of a member with commands. It has the gid, and a running number within the group.
_PIECE: Final = re.compile(r"group-(\d{1,10})\.\d+\.resp")


class Writer:
    """Writes a backup to a file that cannot seek."""

    def __init__(self, file: BinaryIO, version: int, mode: str = CLUSTER) -> None:
        self._file = file
        self.add(_FIRST, _HEADS[version, mode])

    def add(self, name: str, data: bytes) -> None:
        """Write a member."""
        member = tarfile.TarInfo(name)
        member.size = len(data)
        member.mode = 0o600
        member.mtime = int(time.time())
        self._file.write(member.tobuf() + data + bytes(-len(data) % tarfile.BLOCKSIZE))

    def copy_all(self, nodes: Nodes, bar: ProgressBar) -> tuple[Part, ...]:
        """Write the keys of one group after the other."""
        return tuple(self._copy(nodes, gid, bar) for gid in group_copies.leaders(nodes))

    def _copy(self, nodes: Nodes, gid: int, bar: ProgressBar) -> Part:
        names = (f"group-{gid}.{number:08}.resp" for number in itertools.count())
        return group_copies.copy_group(nodes, gid, lambda data: self.add(next(names), data), bar)

    def end(self) -> None:
        """Write the end of the archive, after the manifest."""
        self._file.write(bytes(2 * tarfile.BLOCKSIZE))


class Reader:
    """A backup that is read once. Its checksums are known only at its end."""

    def __init__(self, file: BinaryIO) -> None:
        """Read the first member; Damaged if this is no backup."""
        self.manifest: Manifest
        self.accounts: Accounts | None
        """Both are set once `commands` has ended."""
        self._members = _members(file)
        name, body = next(self._members, ("", b""))
        if name != _FIRST:
            raise Damaged(f"{_NAME}: this is not a stream from `eraft backup create -`")
        if body not in _FORMATS:
            raise Damaged(f"{_NAME} has an unknown format: use the newer eraft that created it")
        self.format, self.mode = _FORMATS[body]

    def commands(self, on_read: Callable[[int], None]) -> Iterator[list[Command]]:
        """Yield all commands in batches; Damaged at the end if the manifest has others."""
        keys = 0
        for commands in collection_pieces.assembled(self._read(on_read), _NAME):
            keys += collection_pieces.count_keys(commands)
            yield commands
        if keys != self.manifest.keys:
            raise Damaged(f"{_NAME} has {keys} keys, not {self.manifest.keys}")

    def _read(self, on_read: Callable[[int], None]) -> Iterator[list[Command]]:
        digests = defaultdict(hashlib.sha256)  # type: ignore[var-annotated]
        files: dict[str, bytes] = {}
        for name, body in self._members:
            if piece := _PIECE.fullmatch(name):
                digests[int(piece[1])].update(body)
                where = f"{_NAME}: {name}"
                yield from command_reader.commands(
                    io.BytesIO(body), where, lambda data: on_read(len(data))
                )
            elif name in (backup_format.MANIFEST, backup_format.USERS):
                files[name] = body
        if backup_format.MANIFEST not in files:
            raise Damaged(
                f"{_NAME} ends before {backup_format.MANIFEST}: the backup is not complete"
            )
        self.manifest = backup_format.parse(
            files[backup_format.MANIFEST], f"{_NAME}: {backup_format.MANIFEST}"
        )
        written = {part.gid: part.sha256 for part in self.manifest.parts}
        for gid in sorted({*written, *digests}):
            if digests[gid].hexdigest() != written.get(gid):
                raise Damaged(f"{_NAME}: the keys of group {gid} do not match their checksum")
        self.accounts = backup_format.parse_users(
            lambda: files.get(backup_format.USERS, b""),
            self.manifest,
            f"{_NAME}: {backup_format.USERS}",
        )


def _members(file: BinaryIO) -> Iterator[tuple[str, bytes]]:
    try:
        with tarfile.open(fileobj=file, mode="r|*") as members:
            while member := members.next():
                if member.size > limits.ADMIN_REPLY_BYTES:
                    raise Damaged(f"{_NAME}: {member.name!r} is larger than any part of a backup")
                if member.isfile() and (body := members.extractfile(member)):
                    yield member.name, body.read()
                members.members.clear()  # type: ignore[attr-defined]  # it would keep them all
    except tarfile.TarError as error:
        raise Damaged(f"{_NAME}: this is not a complete backup: {error}") from error
