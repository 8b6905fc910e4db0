"""Clusters on directories that a release has left: real nodes, on a simulated network and time.

So they need neither the ports in the stored addresses nor the seconds between two comparisons.
"""

import json
import tarfile
from pathlib import Path
from typing import Any

from eraft import databases
from eraft._impl import hashing
from eraft.storage.directory import open_directory
from eraft.storage.rocks import RocksStore
from eraft.storage.rows import GARBAGE, kind_range
from eraft.types import PROTOCOL
from tests.sim.commands import parse
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, encoded
from tests.sim.disk import Disk, FaultyFiles
from tests.sim.replica_rows import rows_of
from tests.sim.world import World

from .entries import RELEASES
from .store import as_json, command


def unpacked(release: str, name: str, path: Path) -> Path:
    """Unpack one cluster of a release."""
    with tarfile.open(RELEASES / f"{release}.tar.xz") as archive:
        for member in archive:
            if member.name.startswith(f"{name}/"):
                (path / member.name).parent.mkdir(parents=True, exist_ok=True)
                (path / member.name).write_bytes(archive.extractfile(member).read())
    return path / name


def disk_of(directory: Path, conditions: Conditions) -> Disk:
    """Read a node's directory as the node does when it starts."""
    with open_directory(str(directory)) as opened:
        disk = Disk(opened.identity, [], conditions)
        disk.files = FaultyFiles()
        for path in Path(opened.log_path).iterdir():
            file = disk.files.create(path.name)
            file.pwrite(path.read_bytes(), 0)
            file.sync()
        store = RocksStore(opened.state_path)
        disk.store.write(dict(store.scan(b"", b"\xff" * 8)))
        disk.store.flushed(disk.store.batches)
        store.close()
    return disk


class StoredCluster:
    """A cluster that goes on from what a release has stored."""

    def __init__(self, home: Path) -> None:
        self.expected: dict[str, list[Any]] = json.loads((home / "expected.json").read_text())
        """By stored key: its value and expiry time. Releases with collections add its type."""
        conditions = Conditions()
        nodes = sorted(home.glob("n*"))
        disks = dict(enumerate((disk_of(node, conditions) for node in nodes), start=1))
        self.world = World(len(nodes), members=3, conditions=conditions, disks=disks)
        self.world.standalone = home.name.startswith(databases.STANDALONE)
        self.world.checks.moves.begin()
        self._declare_commits()

    def _declare_commits(self) -> None:
        """Tell the checks what the release has committed, as they have not seen it happen."""
        for node in self.world.nodes.values():
            for gid, replica in node.replicas.items():
                history = self.world.checks.group(gid)
                history.commit = max(history.commit, replica.raft.commit)

    def settle(self) -> None:
        """Wait until all groups serve, and have compared their replicas."""
        self.world.until(lambda: all(map(self._compared, self.world.table.groups)))

    def _compared(self, gid: int) -> bool:
        group = self.world.table.groups[gid]
        found = [self.world.nodes[it].replicas.get(gid) for it in group.node_ids]
        noted = {it.checks.noted.index for it in found if it is not None}
        return self.world.ready(gid) and None not in found and len(noted) == 1 and 0 not in noted

    def finish_upgrade(self) -> None:
        """Let all nodes use the newest protocol."""
        world = self.world
        world.until(lambda: world.meta(1, "UPGRADE", str(PROTOCOL)).startswith(b"$"))
        world.until(lambda: all(it.table.protocol == PROTOCOL for it in world.nodes.values()))

    def call(self, *args: bytes, auth: tuple[bytes, ...] = (), key: bytes = b"") -> bytes:
        """Send a command to the leader for `key` or its first argument; log in if asked to."""
        owner = self.world.table.owner(hashing.bucket_of(self.world.stored(key or args[1])))
        conversation = self.world.connect(self.world.leader(owner))
        login = self._ask(conversation, b"AUTH", *auth) if auth else b""
        return login if login.startswith(b"-") else login + self._ask(conversation, *args)

    def on_key(self, line: str, stored: str) -> Any:
        """Return the reply, as JSON has it, to a command in which `#` stands for a stored key."""
        key = stored.encode("latin-1")
        owner = self.world.table.owner(hashing.bucket_of(key))
        conversation = self.world.connect(self.world.leader(owner))
        if self.world.standalone:
            database, key = databases.split_key(key)
            self._ask(conversation, b"SELECT", b"%d" % database)
        return as_json(parse(self._ask(conversation, *command(line, key)), 0)[0])

    def _ask(self, conversation: Conversation, *args: bytes) -> bytes:
        start = len(conversation.received)
        conversation.send(encoded(*args))
        self.world.until(lambda: parse(conversation.received, start) is not None)
        return conversation.received[start:]

    def has_garbage(self) -> bool:
        """Return whether a replica has pages that are not swept yet."""
        every = (it.rows for node in self.world.nodes.values() for it in node.replicas.values())
        return any(any(it.scan(*kind_range(it.generation, GARBAGE))) for it in every)

    def rows(self, gid: int) -> list[list[tuple[bytes, bytes]]]:
        """Return the rows of each replica of a group."""
        return [
            rows_of(node.replicas[gid])
            for node in self.world.nodes.values()
            if gid in node.replicas
        ]
