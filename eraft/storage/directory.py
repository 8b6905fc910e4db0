"""The data directory of a node: its layout, its identity and its lock.

identity.json   the identity of the node; written last by `format_directory`
LOCK            locked by the process that serves the directory
pid             the id of that process, for people and for tools
log/            the write-ahead log
state/          RocksDB

Only the owner can enter `log/` and `state/`, which hold all values and the digests of passwords.
The directory itself is private if eraft creates it. Otherwise it keeps its mode: it may be a mount
point, or be shared with other files, and nothing else in it is secret.

An *identity* names the node, its cluster and the metaserver's first members. The *bootstrap
members* are those first members, with which a new cluster begins.
"""

import contextlib
import errno
import fcntl
import glob
import os
import secrets
import shutil
import stat
from collections.abc import Collection, Iterator, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

import orjson

from eraft import limits
from eraft.errors import ConfigError, DiskFull, StorageError
from eraft.storage.free_space import FileSystem
from eraft.storage.log_files import DiskFiles, names_in, not_empty, sync_directory
from eraft.storage.write_ahead_log import LogOptions, format_log
from eraft.types import METASERVER_GID, ConfState, GroupState, ReplicaAddress

FORMAT_VERSION = 1
IDENTITY_BYTES = 1 * limits.MIB
"""At most this much of the identity file is read."""
STORE_ID_BYTES = 16
QUICK_SEGMENT_BYTES = 4 * limits.MIB
"""A small size for the first log segment, for a node whose start a user waits for. That segment is
written and read before the node serves. The next one is prepared in the background."""

_IDENTITY = "identity.json"
_LOCK = "LOCK"
_PID = "pid"
_LOG = "log"
_STATE = "state"
_PRIVATE = 0o700
BOOTSTRAP_GENERATION = 1
"""Generation of the metaserver's bootstrap replica; 0 is the node's own."""


@dataclass(slots=True, frozen=True)
class Identity:
    """The identity of the node that a data directory belongs to.

    `store_id` is drawn at random when the directory is formatted, so a wiped node that comes back
    under its old node id has another one. `metaserver` maps the node ids of the bootstrap members
    to host:peerport. `insecure` marks a directory of the first release (b6acc8a), which had neither
    passwords nor TLS: its node runs as with the setting of that name.
    """

    cluster_id: str
    node_id: int
    store_id: str
    metaserver: dict[int, str]
    format_version: int = FORMAT_VERSION
    insecure: bool = False


class DataDirectory:
    """An open data directory; its lock is held until `close` or the end of the process."""

    def __init__(self, path: str, identity: Identity, lock: int) -> None:
        self.path = path
        self.identity = identity
        self.log_path = os.path.join(path, _LOG)
        self.state_path = os.path.join(path, _STATE)
        self._lock = lock
        self._file_system = FileSystem(lock)

    def __enter__(self) -> "DataDirectory":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def write_pid(self) -> None:
        """Write this process's id to the pid file."""
        with _config_errors(self.path, "cannot write the pid file"):
            _write_atomically(self.path, _PID, b"%d\n" % os.getpid())

    def size_bytes(self) -> int:
        """Return the size of the disk, or of this process's quota on it."""
        return self._file_system.size_bytes()

    def free_bytes(self) -> int:
        """Return how much this process may still write, without the space reserved for root."""
        return self._file_system.free_bytes()

    def close(self) -> None:
        """Remove the pid file and release the lock."""
        if self._lock < 0:
            return
        with contextlib.suppress(OSError):
            if read_pid(self.path) == os.getpid():
                os.unlink(os.path.join(self.path, _PID))
        os.close(self._lock)
        self._lock = -1


def bootstrap_state(node_id: int, metaserver: Collection[int]) -> GroupState | None:
    """Return the bootstrap state of a node's metaserver replica, None if the node has none.

    Args:
        node_id: This node.
        metaserver: The bootstrap nodes, in any order. Replica ids are 1..k in the order of the node
            ids, so every node assigns the same ones. The members' store ids are not known yet ("").
    """
    if node_id not in metaserver:
        return None
    founders = sorted(metaserver)
    members = tuple(
        ReplicaAddress(replica_id, founder) for replica_id, founder in enumerate(founders, 1)
    )
    return GroupState(
        gid=METASERVER_GID,
        replica_id=founders.index(node_id) + 1,
        generation=BOOTSTRAP_GENERATION,
        conf=ConfState(tuple(member.replica_id for member in members)),
        members=members,
    )


def format_directory(
    path: str,
    cluster_id: str,
    node_id: int,
    metaserver: Mapping[int, str],
    *,
    segment_size_bytes: int = limits.SEGMENT_SIZE_BYTES,
) -> Identity:
    """Make `path`, absent or empty, the data directory of a new node.

    Args:
        path: The directory; missing parents are created.
        cluster_id: Id of the cluster, the same on all its nodes; not empty.
        node_id: Id of this node, 1 to 2**32 - 1.
        metaserver: The metaserver's bootstrap members, at least one: node id -> host:peerport. On
            these nodes the log begins with the metaserver's bootstrap state, whose replica ids are
            1..k in the order of the node ids.
        segment_size_bytes: Size of the first segment of the log.

    Raises:
        ConfigError: an argument is wrong, the directory is not empty or not writable, or its disk
            is full. Files that were already written are removed.
    """
    identity = Identity(cluster_id, node_id, secrets.token_hex(STORE_ID_BYTES), dict(metaserver))
    problem = _problem(identity)
    if problem:
        raise ConfigError(f"cannot format {path}: {problem}")
    with _config_errors(path, "cannot format the data directory"), _reserved(path):
        if is_formatted(path):
            existing = _read_identity(path)
            raise ConfigError(
                f"{path} is already formatted for node {existing.node_id} of cluster"
                f" {existing.cluster_id!r}: start it with `eraft serve`"
            )
        if names := names_in(path):
            raise ConfigError(
                f"cannot format {path}: the directory {not_empty(names)}; "
                "give another one, or remove what is in it yourself"
            )
        try:
            _fill(path, identity, segment_size_bytes)
        except BaseException:
            _clean_up(path)
            raise
        sync_directory(os.path.dirname(os.path.abspath(path)))
    return identity


@contextlib.contextmanager
def _reserved(path: str) -> Iterator[None]:
    """Create a directory, and lock it against other processes that want to format it.

    Without the lock, a format that fails could remove the files of the other process.
    """
    os.makedirs(path, _PRIVATE, exist_ok=True)
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise ConfigError(f"{path} is in use by another process, which formats it") from None
        except OSError as error:
            if error.errno != errno.EBADF:  # NFS locks only what is open for writing
                raise
        yield
    finally:
        os.close(descriptor)


def is_formatted(path: str) -> bool:
    """Return whether a node has its data in this directory."""
    return os.path.exists(os.path.join(path, _IDENTITY))


def unformat_directory(path: str) -> None:
    """Undo `format_directory` for a node that has never run, unless another process has it."""
    with contextlib.suppress(ConfigError, OSError), open_directory(path):
        _clean_up(path)
        os.unlink(os.path.join(path, _LOCK))


def make_private(path: str) -> None:
    """Close a file or a directory to all other users, if it belongs to this one.

    This never fails. A node may reach another user's directory through its group, as on a volume
    with `fsGroup` in Kubernetes, and some file systems have no modes.
    """
    shared = stat.S_IRWXG | stat.S_IRWXO
    with contextlib.suppress(OSError):
        status = os.stat(path)
        if status.st_uid == os.geteuid() and status.st_mode & shared:
            os.chmod(path, stat.S_IMODE(status.st_mode) & ~shared)


def open_directory(path: str, *, keeps_modes: bool = False) -> DataDirectory:
    """Lock the data directory, make its log and state private, and return it with its identity.

    A tool gives `keeps_modes`, as it may run as another user than the node, and could lock it out.

    Raises:
        ConfigError: the directory is not formatted, of a newer format or not readable, its identity
            is damaged, or another process, which the error names, uses it.
    """
    with _config_errors(path, "cannot open the data directory"):
        if not os.path.isdir(path):
            raise ConfigError(f"{path} is not a directory; format it with `eraft init`")
        if not is_formatted(path):
            raise ConfigError(
                f"{path} is not formatted: it has no {_IDENTITY}; format it with `eraft init`"
            )
        lock = os.open(os.path.join(path, _LOCK), os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        try:
            _lock(path, lock)
            identity = _read_identity(path)
            # Record the flag before the database is opened. That rewrites the OPTIONS files, by
            # which `_predates_passwords` recognizes an old directory.
            if identity.insecure:
                _write_identity(path, identity)
            if not keeps_modes:
                make_private(os.path.join(path, _LOG))
                make_private(os.path.join(path, _STATE))
            return DataDirectory(path, identity, lock)
        except BaseException:
            os.close(lock)
            raise


def read_cluster_id(path: str) -> str | None:
    """Return the cluster that the directory belongs to, None if it has no readable identity."""
    try:
        return _read_identity(path).cluster_id
    except (OSError, ConfigError):
        return None


def read_pid(path: str) -> int | None:
    """Return the process id in the directory's pid file, None if there is none."""
    try:
        with open(os.path.join(path, _PID), "rb") as file:
            return int(file.read(32))
    except (OSError, ValueError):
        return None


def _fill(path: str, identity: Identity, segment_size_bytes: int) -> None:
    """Write a new directory's contents, the identity last."""
    log_path = os.path.join(path, _LOG)
    os.mkdir(log_path, _PRIVATE)
    os.mkdir(os.path.join(path, _STATE), _PRIVATE)
    options = LogOptions(identity.store_id, segment_size_bytes=segment_size_bytes)
    state = bootstrap_state(identity.node_id, identity.metaserver)
    with contextlib.closing(DiskFiles(log_path)) as files:
        format_log(files, options, [] if state is None else [state])
    sync_directory(path)
    _write_identity(path, identity)


def _write_identity(path: str, identity: Identity) -> None:
    fields = {"format_version": identity.format_version, **asdict(identity)}
    options = orjson.OPT_INDENT_2 | orjson.OPT_APPEND_NEWLINE | orjson.OPT_NON_STR_KEYS
    _write_atomically(path, _IDENTITY, orjson.dumps(fields, option=options))


def _clean_up(path: str) -> None:
    """Remove the files of a failed format, so that it can be tried again."""
    for name in (_IDENTITY, _IDENTITY + ".tmp"):
        with contextlib.suppress(OSError):
            os.unlink(os.path.join(path, name))
    for name in (_LOG, _STATE):
        shutil.rmtree(os.path.join(path, name), ignore_errors=True)


def _lock(path: str, lock: int) -> None:
    """Take the lock; ConfigError, with the other process's pid, if it is taken."""
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        holder = os.pread(lock, 32, 0).decode("ascii", "replace").strip() or "unknown"
        raise ConfigError(f"{path} is in use by another process, pid {holder}") from None
    # The lock file has the holder's pid, for the error message above in another process.
    os.ftruncate(lock, 0)
    os.pwrite(lock, b"%d\n" % os.getpid(), 0)


def _read_identity(path: str) -> Identity:
    """Read and check the identity file."""
    name = os.path.join(path, _IDENTITY)
    with open(name, "rb") as file:
        text = file.read(IDENTITY_BYTES)
    try:
        value = orjson.loads(text)
    except orjson.JSONDecodeError as error:
        raise ConfigError(f"{name} is damaged: {error}") from None
    version = value.get("format_version") if isinstance(value, dict) else None
    if type(version) is int and version > FORMAT_VERSION:
        raise ConfigError(
            f"{name} has format version {version}, but this eraft supports only {FORMAT_VERSION}:"
            " start the newer eraft that wrote it"
        )
    try:
        identity = Identity(
            value["cluster_id"],
            value["node_id"],
            value["store_id"],
            {int(node): address for node, address in value["metaserver"].items()},
            value["format_version"],
            value["insecure"] is True if "insecure" in value else _predates_passwords(path),
        )
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise ConfigError(f"{name} is damaged: {type(error).__name__}: {error}") from None
    problem = _problem(identity)
    if problem:
        raise ConfigError(f"{name} is damaged: {problem}")
    return identity


def _predates_passwords(path: str) -> bool:
    """Return whether a directory was made by the first release, or has never been served.

    Every later release enables blob files, which RocksDB records in its OPTIONS files.
    """
    files = glob.glob(os.path.join(glob.escape(path), _STATE, "OPTIONS-*"))
    return not any(b"enable_blob_files=true" in Path(name).read_bytes() for name in files)


def _problem(identity: Identity) -> str:
    """Return why an identity is invalid, "" if it is valid."""
    if identity.format_version != FORMAT_VERSION:
        return f"format version {identity.format_version!r} is not {FORMAT_VERSION}"
    if not isinstance(identity.cluster_id, str) or not identity.cluster_id:
        return "the cluster id is empty"
    if not _is_node_id(identity.node_id):
        return f"node id {identity.node_id!r} is not in 1..{2**32 - 1}"
    if not isinstance(identity.store_id, str) or not _is_hex(identity.store_id):
        return f"store id {identity.store_id!r} is not {2 * STORE_ID_BYTES} hexadecimal digits"
    if not identity.metaserver:
        return "the metaserver's founding list is empty"
    for node, address in identity.metaserver.items():
        if not _is_node_id(node):
            return f"metaserver node id {node!r} is not in 1..{2**32 - 1}"
        host, _, port = address.rpartition(":") if isinstance(address, str) else ("", "", "")
        if not host or not (port.isascii() and port.isdigit() and 0 < int(port) < 65536):
            return f"metaserver address {address!r} of node {node} is not host:port"
    return ""


def _is_node_id(value: object) -> bool:
    return type(value) is int and 0 < value < 2**32


def _is_hex(text: str) -> bool:
    return len(text) == 2 * STORE_ID_BYTES and set(text) <= set("0123456789abcdef")


def _write_atomically(path: str, name: str, data: bytes) -> None:
    """Write a file so that after a crash it is complete or unchanged."""
    target = os.path.join(path, name)
    descriptor = os.open(
        target + ".tmp", os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o644
    )
    with open(descriptor, "wb") as file:
        file.write(data)
        file.flush()
        os.fsync(descriptor)
    os.replace(target + ".tmp", target)
    sync_directory(path)


@contextlib.contextmanager
def _config_errors(path: str, what: str) -> Iterator[None]:
    """Turn errors of the operating system and the storage into a ConfigError with the path."""
    try:
        yield
    except OSError as error:
        where = error.filename or path
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise ConfigError(f"{what}: the disk of {path} is full") from error
        limit = ", by the limit of `ulimit -f`" if error.errno == errno.EFBIG else ""
        raise ConfigError(f"{what}: {where}: {error.strerror}{limit}") from error
    except DiskFull as error:
        raise ConfigError(f"{what}: the disk of {path} is full") from error
    except StorageError as error:
        raise ConfigError(f"{what}: {path}: {error}") from error
