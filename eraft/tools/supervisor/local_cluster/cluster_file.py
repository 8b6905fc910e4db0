"""`DIR/cluster.json`: the nodes and groups of a cluster on this machine.

No process supervises a local cluster. Each `eraft cluster` command reads this file, checks which of
the node processes still run, and writes the file back. Other commands read it to find the nodes for
`--dir`.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shlex
import shutil
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import orjson

from eraft.databases import CLUSTER
from eraft.errors import ConfigError
from eraft.storage.directory import make_private, read_cluster_id, read_pid
from eraft.tools.cluster_client import config_table, credentials
from eraft.tools.cluster_client.config_table import Table
from eraft.tools.failures import CommandFailed, restated
from eraft.tools.files import text_files
from eraft.tools.files.replacing import replace_file
from eraft.tools.settings import node_settings
from eraft.tools.supervisor.lifecycle import processes

FILE = "cluster.json"
LOCK = "cluster.lock"
"""The lock file that a command holds while it changes cluster.json. Others wait for it."""
MEMBERS_LOCK = "members.lock"
"""The lock file of a command that adds or removes nodes or groups. A second such command fails."""
HOST = "127.0.0.1"


@dataclass(slots=True)
class NodeEntry:
    """One node; `state` is running, paused or stopped, `pid` None when stopped."""

    name: str
    id: int
    state: str
    pid: int | None
    client: str
    peer: str
    admin: str
    data_dir: str
    log: str
    command: list[str]
    replaces: str | None = None
    """The node that this one replaces: an interrupted replacement resumes from here."""
    http: str = ""

    def setting(self, name: str) -> str:
        """Return the value of a setting on the node's command line, "" if it is not there."""
        flag = node_settings.flag(name)
        return self.command[self.command.index(flag) + 1] if flag in self.command else ""

    def refresh(self) -> None:
        """Update state and pid: the node may have died, or been started by other means."""
        for pid in (self.pid, read_pid(self.data_dir)):
            self.state = processes.state(pid, self.data_dir)
            if self.state != "stopped":
                self.pid = pid
                return
        self.pid = None


@dataclass(slots=True)
class GroupEntry:
    """A data group and the names of the nodes that have its replicas."""

    gid: int
    nodes: list[str]


@dataclass(slots=True)
class Cluster:
    """The contents of the file."""

    cluster_id: str
    metaserver: list[str]
    nodes: list[NodeEntry]
    groups: list[GroupEntry]
    opened: bool = True
    """Whether the cluster may have keys: False until its first start opens the config table."""
    mode: str = CLUSTER

    def node(self, name: str) -> NodeEntry:
        for node in self.nodes:
            if name in (node.name, str(node.id)):
                return node
        known = ", ".join(node.name for node in self.nodes)
        raise ConfigError(f"there is no node {name!r}; there are {known}")

    def lend_certificate(self) -> None:
        """If the nodes take only TLS, let this process use their files unless it has its own."""
        for node in self.nodes:
            if credentials.mine.context is None and node_settings.flag("tls_only") in node.command:
                files = map(node.setting, ("tls_ca", "tls_cert", "tls_key"))
                with contextlib.suppress(ConfigError):  # nodes can be stopped without the files
                    credentials.mine.read_tls(*files)

    def bootstrap_list(self) -> dict[int, str]:
        """Return the peer address of each member of the metaserver, by node id."""
        return {node.id: node.peer for node in self.nodes if node.name in self.metaserver}

    def follow(self, table: Table) -> None:
        """Update the groups and their nodes from the config table."""
        names = {node.id: node.name for node in self.nodes}
        groups = [
            GroupEntry(gid, [names[node_id] for node_id in nodes if node_id in names])
            for gid, nodes in sorted(config_table.placement(table).items())
        ]
        # The metaserver has the gid 0, and so comes first.
        self.metaserver = groups[0].nodes
        self.groups = groups[1:]


def exists(directory: Path) -> bool:
    return (directory / FILE).exists()


@contextlib.contextmanager
def locked(directory: Path, name: str = LOCK) -> Iterator[None]:
    """Hold a lock of the cluster. Other commands wait for LOCK, but not for MEMBERS_LOCK."""
    with restated(OSError, ConfigError, str(directory)):
        descriptor = os.open(directory / name, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | (fcntl.LOCK_NB if name == MEMBERS_LOCK else 0))
        except BlockingIOError:
            raise CommandFailed(
                "another command is adding or removing nodes of this cluster; wait until it ends"
            ) from None
        yield
    finally:
        os.close(descriptor)


def read(directory: Path) -> Cluster:
    """Return the cluster in the directory in its present state; ConfigError if there is none.

    From then on this process can ask its nodes, also if they take only TLS.
    """
    path = directory / FILE
    try:
        values = orjson.loads(text_files.decoded(path.read_bytes(), str(path)))
    except FileNotFoundError:
        advice = f"`eraft cluster start --dir {shlex.quote(str(directory))}` creates a cluster"
        if (directory / "identity.json").exists():
            advice = "it is a single node's directory: give that node's admin address as --node"
        raise ConfigError(f"{directory} has no {FILE}; {advice}") from None
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}") from error
    except orjson.JSONDecodeError as error:
        raise ConfigError(f"{path} is damaged: {error}") from None
    cluster = _parse(path, values)
    cluster.lend_certificate()
    for node in cluster.nodes:
        node.refresh()
    return cluster


def _parse(path: Path, values: Any) -> Cluster:
    try:
        return Cluster(
            cluster_id=values["cluster_id"],
            metaserver=list(values["metaserver"]),
            nodes=[NodeEntry(**node) for node in values["nodes"]],
            groups=[GroupEntry(**group) for group in values["groups"]],
            opened=values.get("opened", True),
            mode=values.get("mode", CLUSTER),
        )
    except (KeyError, TypeError) as error:
        raise ConfigError(f"{path} is damaged: {type(error).__name__}: {error}") from None


def check_not_moved(directory: Path, cluster: Cluster) -> None:
    """Raise ConfigError if the directory has been moved or copied.

    cluster.json has absolute paths. So a command would start or delete whatever is at the old
    place, or would make empty nodes there.
    """
    _check_not_replaced(directory, cluster)
    for node in cluster.nodes:
        here = directory / node.name
        named = Path(node.data_dir)
        if not here.is_dir():
            continue
        repoint = _how_to_repoint(directory, node)
        if not named.exists():
            raise ConfigError(
                f"{directory} has been moved from {named.parent}: move it back, or {repoint}"
            )
        if not here.samefile(named):
            # Either one may be a backup, so only the user knows which one has the newest data.
            raise ConfigError(
                f"{node.name} has two directories: {here}, and {named}, which {FILE} names."
                f" Keep both until you know which one has the data that you want. To use {here},"
                f" {repoint}. To use {named}, rename {here}"
            )


def _check_not_replaced(directory: Path, cluster: Cluster) -> None:
    """Raise ConfigError if another cluster is at the paths that cluster.json names.

    A moved cluster can still be stopped. But here the signals would reach the other one's nodes.
    """
    for node in cluster.nodes:
        if read_cluster_id(node.data_dir) not in (cluster.cluster_id, None):
            raise ConfigError(
                f"{FILE} names {node.data_dir}, which belongs to another cluster. If you have moved"
                f" or copied this cluster to {directory}, {_how_to_repoint(directory, node)}"
            )


def _how_to_repoint(directory: Path, node: NodeEntry) -> str:
    # Without the slashes, the replacement of `try` would also change `try-certs`.
    old = Path(node.data_dir).parent
    return f"replace {old}/ with {directory}/ everywhere in {directory / FILE}"


def discard(directory: Path, cluster: Cluster) -> None:
    """Remove everything that belongs to a cluster whose nodes are stopped."""
    for node in cluster.nodes:
        if Path(node.data_dir).exists():
            shutil.rmtree(node.data_dir)
        Path(node.log).unlink(missing_ok=True)
    (directory / FILE).unlink()


def write(directory: Path, cluster: Cluster) -> None:
    """Write the current state atomically: a reader sees the old file or the new one.

    Each start of a node ends here, so this also makes the file and the nodes' logs private.
    """
    for node in cluster.nodes:
        node.refresh()
        make_private(node.log)
    data = orjson.dumps(asdict(cluster), option=orjson.OPT_INDENT_2 | orjson.OPT_APPEND_NEWLINE)
    make_private(str(directory / FILE))
    replace_file(directory / FILE, data, 0o600)


@contextlib.contextmanager
def changing(directory: Path) -> Iterator[Cluster]:
    """Lock the cluster in the directory, yield it, and write it back, also after an error."""
    _check_not_replaced(directory, read(directory))  # fail before the lock file is made
    with locked(directory):
        cluster = read(directory)
        try:
            yield cluster
        finally:
            write(directory, cluster)


@contextlib.contextmanager
def changing_members(directory: Path) -> Iterator[Cluster]:
    """Yield the cluster in the directory to a command that adds or removes nodes.

    Such a command takes long, so other commands do not wait for it: they only
    update the states of the nodes in the file. CommandFailed while another
    command adds or removes nodes.
    """
    check_not_moved(directory, read(directory))  # fail before the lock file is made
    with locked(directory, MEMBERS_LOCK):
        cluster = read(directory)
        try:
            yield cluster
        finally:
            save(directory, cluster)


def save(directory: Path, cluster: Cluster) -> None:
    """Write the state of the cluster; for use within `changing_members`."""
    with locked(directory):
        write(directory, cluster)
