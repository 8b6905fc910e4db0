"""The backup format: a directory with a command file per group, the users, and a manifest.

The users' file also holds the function libraries and the cluster's settings. The manifest is
written last.

The file of a group is a *part*. It has a collection as a series of *pieces*, so that no command is
too large. `schema.Since(n)` marks a field that a manifest of a format below `n` has only if it
differs from its default.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import orjson

from eraft import __version__, features, schema
from eraft.databases import BUCKET_OF, CLUSTER, DATABASES
from eraft.errors import ConfigError, ProtocolError
from eraft.metaserver.parts import read_range
from eraft.metaserver.users import Accounts
from eraft.quoting import counted
from eraft.storage.log_files import names_in, not_empty
from eraft.tools.backup import collection_pieces, command_reader
from eraft.tools.backup.command_reader import Command, Damaged
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import restated
from eraft.tools.files import text_files
from eraft.tools.files.replacing import replace_file
from eraft.types import BUCKETS

FORMAT: Final = 3
"""The newest format. Format 2 has added collections, as pieces (`eraft.shardkv.types.pieces`).
Format 3 has added pieces of strings, and of hashes whose fields expire.
"""
MANIFEST: Final = "manifest.json"
USERS: Final = "users.json"


def format_of(nodes: Nodes) -> int:
    """Return the format that a cluster writes, which is also the newest one that it can take."""
    protocol: int = nodes.ask("STATUS", "TABLE").get("protocol", 1)
    if protocol >= features.PAGED_STRINGS:
        return 3
    return 2 if protocol >= features.COLLECTIONS else 1


def _read_range(value: object, where: str) -> tuple[int, int]:
    span = schema.sequence(value, where, 2)
    if len(span) != 2:
        raise ProtocolError(f"{where}: must be pairs of the first and the last one")
    return read_range(span[0], span[1], where)


@dataclass(slots=True, frozen=True)
class Part:
    """The keys of one group, as of one entry of its log."""

    gid: schema.Gid
    index: int
    buckets: Annotated[tuple[tuple[int, int], ...], schema.array(_read_range, BUCKETS)]
    keys: int
    size_bytes: int
    sha256: Annotated[str, partial(schema.name, minimum=1)]

    @property
    def file(self) -> str:
        """The name of its file."""
        return f"group-{self.gid}.resp"


_PART: Final = schema.Codec(Part)


def _read_part(value: object, _where: str) -> Part:
    return _PART.read(value, "part")


@dataclass(slots=True, frozen=True)
class Manifest:
    """The file that completes a backup. A directory without one is not a backup."""

    cluster_id: str
    began_ms: int
    parts: Annotated[tuple[Part, ...], schema.array(_read_part, BUCKETS)]
    users_sha256: str = ""
    """Empty if the backup has no users."""
    eraft: str = ""
    """The version of the program that has made the backup; `write` sets it."""
    format: int = FORMAT
    mode: Annotated[str, schema.Since(3)] = CLUSTER
    """In standalone mode the keys have the tags of their databases.

    Before format 3, the default is not written.
    """
    database: Annotated[int | None, schema.whole(0, DATABASES - 1), schema.Since(4)] = None
    """Set if the backup has only this database. Earlier releases refuse such a manifest."""

    @property
    def contents(self) -> str:
        """The keys, in words."""
        only = "" if self.database is None else f" of database {self.database} only"
        return counted(self.keys, "key") + only

    @property
    def keys(self) -> int:
        """The number of all keys."""
        return sum(part.keys for part in self.parts)

    @property
    def size_bytes(self) -> int:
        """The size of all parts."""
        return sum(part.size_bytes for part in self.parts)


_CODEC: Final = schema.Codec(Manifest)


@contextmanager
def prepared(directory: Path) -> Iterator[None]:
    """Make the directory of a new backup, which must be missing or empty. An error empties it."""
    is_new = not directory.exists()
    with restated(OSError, ConfigError, str(directory)):
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if names := names_in(directory):
            raise ConfigError(f"{directory} {not_empty(names)}: give an empty or new directory")
    try:
        yield
    except BaseException:
        for name in names_in(directory):
            (directory / name).unlink()
        if is_new:
            directory.rmdir()
        raise


def write(directory: Path, manifest: Manifest, accounts: Accounts | None) -> Manifest:
    """Complete a backup in a directory whose parts are written."""

    def add(name: str, data: bytes) -> None:
        replace_file(directory / name, data, 0o600 if name == USERS else 0o666)

    return complete(add, manifest, accounts)


def complete(
    add: Callable[[str, bytes], None], manifest: Manifest, accounts: Accounts | None
) -> Manifest:
    """Call `add` with the name and the contents of each file that follows the parts."""
    if accounts is not None:
        body = accounts.to_json()
        add(USERS, body)
        manifest = replace(manifest, users_sha256=hashlib.sha256(body).hexdigest())
    manifest = replace(manifest, eraft=__version__)
    form = {"format": manifest.format, **_CODEC.write(manifest, manifest.format)}
    add(MANIFEST, orjson.dumps(form, option=orjson.OPT_INDENT_2 | orjson.OPT_APPEND_NEWLINE))
    return manifest


def private(path: str, flags: int) -> int:
    """Open a file that only its owner can read, for `open`."""
    return os.open(path, flags, 0o600)


def read(directory: Path) -> Manifest:
    """Return the manifest of a complete backup; Damaged if there is none."""
    path = directory / MANIFEST
    try:
        text = text_files.decoded(path.read_bytes(), str(path))
    except FileNotFoundError:
        why = f"has no {MANIFEST}: it is not a complete backup"
        raise Damaged(f"{directory} {why if directory.exists() else 'does not exist'}") from None
    except OSError as error:
        raise Damaged(f"{path}: {error.strerror}") from error
    except ConfigError as error:
        raise Damaged(str(error)) from error
    return parse(text.encode(), str(path))


def parse(text: bytes, path: str) -> Manifest:
    """Return the manifest in the contents of a file."""
    with restated(ProtocolError, Damaged, f"{path} is damaged"):
        form = schema.mapping(schema.document(text, "manifest"), "manifest")
        version = schema.integer(form.get("format"), "format", 1, schema.U63)
        if version > FORMAT:
            raise Damaged(
                f"{path} has format {version}, but this eraft supports only {FORMAT}: use eraft"
                f" {form.get('eraft')}, which created it"
            )
        manifest = _CODEC.read(form, "manifest")
    check_buckets({part.gid: part.buckets for part in manifest.parts}, manifest.database)
    return manifest


def check_buckets(buckets: Mapping[int, Iterable[Sequence[int]]], only: int | None = None) -> None:
    """Raise Damaged unless every bucket, or that of the `only` database, is in one group."""
    owners: dict[int, int] = {}
    for gid, ranges in buckets.items():
        for first, last in ranges:
            for bucket in range(first, last + 1):
                if bucket in owners:
                    raise Damaged(f"bucket {bucket} is in groups {owners[bucket]} and {gid}")
                owners[bucket] = gid
    missing = BUCKETS - len(owners) if only is None else int(BUCKET_OF[only] not in owners)
    if missing:
        raise Damaged(f"{missing} buckets are in no group")


def parse_users(load: Callable[[], bytes], manifest: Manifest, path: str) -> Accounts | None:
    """Return the users in the file that `load` reads, None if the manifest names none."""
    if not manifest.users_sha256:
        return None
    with restated(OSError, Damaged, path):
        body = load()
    if hashlib.sha256(body).hexdigest() != manifest.users_sha256:
        raise Damaged(f"{path} has changed since the backup was made")
    with restated(ProtocolError, Damaged, f"{path} is damaged"):
        return Accounts.from_json(body)


def commands(
    directory: Path, part: Part, on_read: Callable[[int], None]
) -> Iterator[list[Command]]:
    """Yield the commands of a part in batches; Damaged if the checksum does not match.

    The last batch comes only after the whole file has been verified.
    """
    path = directory / part.file
    digest = hashlib.sha256()
    keys = 0
    last: list[Command] = []

    def count(data: bytes) -> None:
        digest.update(data)
        on_read(len(data))

    with restated(OSError, Damaged, str(path)), path.open("rb") as file:
        batches = command_reader.commands(file, str(path), count)
        for found in filter(None, collection_pieces.assembled(batches, str(path))):
            keys += collection_pieces.count_keys(found)
            yield last
            last = found
        size_bytes = file.tell()
    if (size_bytes, keys, digest.hexdigest()) != (part.size_bytes, part.keys, part.sha256):
        raise Damaged(f"{path} does not match the manifest: {size_bytes} bytes with {keys} keys")
    yield last


class Reader:
    """A backup in a directory, which can be read again and again."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.manifest = read(directory)
        self.format = self.manifest.format
        self.mode = self.manifest.mode
        users = directory / USERS
        self.accounts = parse_users(users.read_bytes, self.manifest, str(users))

    def commands(self, on_read: Callable[[int], None]) -> Iterator[list[Command]]:
        """Yield the commands of all parts in batches."""
        for part in self.manifest.parts:
            yield from commands(self._directory, part, on_read)
