"""The work of `eraft cluster start`: a new local cluster, or the restart of an existing one.

`start` plans a new cluster, or checks the flags against the one in cluster.json. It then formats
and spawns the nodes. `Starter` waits until they answer and have registered, sets the password,
creates the groups, opens the cluster, and checks that each group answers a read. The benchmark
starts its own clusters the same way.
"""

import os
import secrets
import shlex
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from eraft import limits
from eraft._impl import hashing
from eraft.databases import STANDALONE
from eraft.diagnosis.advice import buckets_to_move
from eraft.errors import ConfigError, EraftError
from eraft.metaserver import modes
from eraft.metaserver.replica_placement import in_turn, wanted_replicas
from eraft.net.ports.advertised import is_certified
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.options import NodeOptions
from eraft.shardkv.urgency import Urgency
from eraft.storage.free_space import FileSystem
from eraft.storage.log_files import names_in, not_empty
from eraft.tools.cluster_client import admin, credentials, status_report
from eraft.tools.cluster_client.config_table import Table, databases, unregistered
from eraft.tools.failures import CommandFailed, restated
from eraft.tools.settings import node_settings
from eraft.tools.supervisor.lifecycle import bootstrap, default_password, processes
from eraft.tools.supervisor.local_cluster import cluster_file, cluster_nodes, free_ports
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster, GroupEntry, NodeEntry
from eraft.tools.supervisor.local_cluster.free_ports import PORTS_BELOW
from eraft.tools.supervisor.machines import capacity
from eraft.types import BUCKETS, METASERVER_GID

SEGMENTS = 2
"""Log segments of a new node: the active one and a spare."""
QUIET_S = 10.0
"""How long a start waits in silence before it prints what it waits for. The obstacles of a normal
start would look like faults."""
_CHANGEABLE = ("skip_commands", "free_disk_bytes", "patience_s", "io_thread")
"""The settings that a later start can change: remedies for trouble that shows only in use."""
_LOGIN_CODES = ("NOAUTH", "WRONGPASS", "NOPERM")
"""The error codes that only other credentials can mend."""


@dataclass(slots=True, frozen=True)
class StartFlags:
    """The values of the flags; None for a flag that was not given."""

    nodes: int | None
    groups: int | None
    replicas: int | None
    base_port: int | None
    settings: dict[str, Any]
    mode: str | None = None
    sentinel_ports: bool = False


def start(directory: Path, flags: StartFlags, timeout_s: float) -> Cluster:
    """Make the cluster or start its stopped nodes, and wait until it serves.

    Raises:
        ConfigError: the flags contradict each other or the cluster in the directory.
        CommandFailed: a node does not come up, the nodes refuse the login, or the cluster does
            not serve in time. The nodes that this call has started are stopped again.
    """
    capacity.wanted_io_thread(flags.settings.get("io_thread", ""))  # refuses before files are made
    with restated(OSError, ConfigError, f"--dir {directory}"):
        directory.mkdir(0o700, parents=True, exist_ok=True)
    if not cluster_file.exists(directory) and not (directory / cluster_file.LOCK).exists():
        check_empty(directory)  # before the lock file is made
    with cluster_file.locked(directory):
        cluster = known_cluster(directory, flags) or new_cluster(directory, flags)
        change_settings(cluster, flags.settings)
        cluster.lend_certificate()
        cluster_nodes.check_release(cluster.nodes)
        started: list[NodeEntry] = []
        try:
            format_nodes(cluster)
            started = cluster_nodes.start_stopped(cluster)
            cluster_file.write(directory, cluster)
            Starter(directory, cluster, timeout_s).run()
        except BaseException:
            cluster_nodes.stop(started)
            raise
        finally:
            cluster_file.write(directory, cluster)
    return cluster


def known_cluster(directory: Path, flags: StartFlags) -> Cluster | None:
    """Return the cluster in the directory, if any; ConfigError if it was made with other flags.

    With other flags, a cluster whose first start failed is removed.
    """
    if not cluster_file.exists(directory):
        return None
    cluster = cluster_file.read(directory)
    cluster_file.check_not_moved(directory, cluster)
    try:
        check_same(cluster, flags)
    except ConfigError:
        if cluster.opened:
            raise
        cluster_nodes.stop(cluster.nodes)
        cluster_file.discard(directory, cluster)
        return None
    return cluster


def check_empty(directory: Path) -> None:
    """Raise ConfigError if the directory holds anything but the locks of a cluster."""
    if names := names_in(directory) - {cluster_file.LOCK, cluster_file.MEMBERS_LOCK}:
        raise ConfigError(
            f"{directory} {not_empty(names)} and has no {cluster_file.FILE}: choose another one"
        )


def check_room(directory: Path, count: int, settings: Mapping[str, Any]) -> None:
    """Raise ConfigError if the nodes would take no writes, as their disk is too small."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        disk = FileSystem(descriptor)
        size_bytes = disk.size_bytes()
        free_bytes = disk.free_bytes()
    finally:
        os.close(descriptor)
    options = NodeOptions("", **settings)
    # With less free space than this, a node refuses pushes, which are the first writes to go.
    reserve_bytes = DiskBudget.of(options, size_bytes).mark_bytes(Urgency.PUSH)
    needed_bytes = SEGMENTS * count * options.segment_size_bytes + reserve_bytes
    if free_bytes < needed_bytes:
        raise ConfigError(
            f"{directory}: {free_bytes >> 20} MiB of its disk are free, and {count} nodes need"
            f" {needed_bytes >> 20} MiB: choose another disk, or a smaller --segment-size-bytes"
            " or --free-disk-bytes"
        )


def new_cluster(directory: Path, flags: StartFlags) -> Cluster:
    count = flags.nodes or 3
    groups = flags.groups or 2
    replicas = flags.replicas or min(3, count)
    if replicas > min(count, limits.GROUP_REPLICAS):
        raise ConfigError(
            f"--replicas {replicas}: a group can have one replica on each of the {count} nodes,"
            f" and at most {limits.GROUP_REPLICAS}"
        )
    mode = flags.mode or modes.DEFAULT
    if flags.sentinel_ports and mode != STANDALONE:
        raise ConfigError("--sentinel-ports needs --mode standalone: cluster mode has no Sentinel")
    options = node_settings.load(None, {**flags.settings, "data_dir": str(directory)})
    node_settings.check_registered(options, {it: node_settings.flag(it) for it in flags.settings})
    check_empty(directory)
    cluster_id = new_cluster_id(flags.settings.get("tls_cert"))
    sentinel = flags.sentinel_ports
    ports_per_node = len(free_ports.port_kinds(tls="tls_cert" in flags.settings, sentinel=sentinel))
    base = flags.base_port or free_ports.choose_base_port(count, ports_per_node)
    ports = range(base, base + count * ports_per_node)
    if base < 1024 or ports.stop > PORTS_BELOW:
        raise ConfigError(
            f"--base-port {base}: {count} nodes need {len(ports)} ports"
            f" from 1024 on and below {PORTS_BELOW}"
        )
    check_room(directory, count, flags.settings)
    nodes = [
        cluster_nodes.new_node(
            directory,
            n + 1,
            # The client ports of all nodes come first, then their peer ports, and so on.
            ports[n::count],
            processes.SERVE,
            sentinel_ports=sentinel,
            **flags.settings,
        )
        for n in range(count)
    ]
    names = [node.name for node in nodes]
    # More than three members add no fault tolerance on a single machine.
    members = wanted_replicas(METASERVER_GID, min(count, 3))
    return Cluster(
        cluster_id=cluster_id,
        metaserver=names[:members],
        nodes=nodes,
        groups=[GroupEntry(gid, hosts) for gid, hosts in in_turn(names, groups, replicas).items()],
        opened=False,
        mode=mode,
    )


def new_cluster_id(certificate: str | None) -> str:
    """Return a unique cluster id; with a certificate, one that has the name of its cluster."""
    if certificate is None:
        return f"local-{secrets.token_hex(4)}"
    from eraft.net.tls.certificates import cluster_of  # slow to import

    name = cluster_of(Path(certificate))
    if not is_certified(certificate, cluster_file.HOST):
        local = f"local={cluster_file.HOST}"
        cure = shlex.join(["eraft", "certs", "--cluster-id", name, "--dir", "DIR", local])
        raise ConfigError(
            f"--tls-cert {certificate} is not valid for {cluster_file.HOST}, where the nodes"
            f" listen: create one with `{cure}`"
        )
    return f"{name}:{secrets.token_hex(4)}"


def check_same(cluster: Cluster, flags: StartFlags) -> None:
    """Refuse flags that differ from those that the cluster was made with."""
    first = cluster.nodes[0]
    have: dict[str, Any] = {
        "--nodes": len(cluster.nodes),
        "--groups": len(cluster.groups),
        "--replicas": len(cluster.groups[0].nodes),
        "--base-port": int(first.client.rpartition(":")[2]),
        "--mode": cluster.mode,
    }
    given = (flags.nodes, flags.groups, flags.replicas, flags.base_port, flags.mode)
    want: dict[str, Any] = dict(zip(have, given, strict=True))
    if flags.sentinel_ports and not first.setting("sentinel"):
        want["--sentinel-ports"] = ""
        have["--sentinel-ports"] = "the default"
    for name, value in flags.settings.items():
        if name in _CHANGEABLE:
            continue
        flag, *words = node_settings.flag_words(name, value)
        want[flag] = " ".join(words)
        have[flag] = "the default"
        if flag in first.command:
            index = first.command.index(flag) + 1
            have[flag] = " ".join(first.command[index : index + len(words)])
    for flag, value in want.items():
        if value is not None and value != have[flag]:
            other = {
                "--nodes": "change its nodes with `eraft cluster add-node` or `remove-node`",
                "--groups": "change its groups with `eraft cluster add-group` or `remove-group`",
            }.get(flag, "make another cluster in another directory")
            raise ConfigError(
                f"{f'{flag} {value}'.strip()}: the cluster was made with {have[flag]};"
                f" leave the flag out, or {other}"
            )


def change_settings(cluster: Cluster, settings: Mapping[str, Any]) -> None:
    """Give all nodes those of the settings that can change; ConfigError for a wrong value."""
    given = {name: settings[name] for name in _CHANGEABLE if name in settings}
    node_settings.check(NodeOptions("", **given), {it: node_settings.flag(it) for it in given})
    for name, value in given.items():
        _change_setting(cluster, name, str(value))


def _change_setting(cluster: Cluster, name: str, value: str) -> None:
    """Give all nodes this value, or none for ""; ConfigError if one runs with another value."""
    flag = node_settings.flag(name)
    changed = [node for node in cluster.nodes if node.setting(name) != value]
    if any(node.state != "stopped" for node in changed):
        raise ConfigError(f"{flag}: to change it, run `eraft cluster stop` first")
    for node in changed:
        if flag in node.command:
            index = node.command.index(flag)
            del node.command[index : index + 2]
        if value:
            node.command += [flag, value]


def format_nodes(cluster: Cluster) -> None:
    """Format the nodes that have no data directory yet."""
    for node in cluster.nodes:
        path = Path(node.data_dir)
        if not path.exists() or not names_in(path):
            cluster_nodes.format_node(cluster, node, cluster.bootstrap_list())


class Starter:
    """Waits, step by step, until the cluster serves."""

    def __init__(self, directory: Path, cluster: Cluster, timeout_s: float) -> None:
        self._directory = directory
        self._cluster = cluster
        self._where = cluster.nodes[0].admin
        self._quiet_until_s = time.monotonic() + QUIET_S
        self._deadline_s = time.monotonic() + timeout_s
        self._timeout_s = timeout_s
        self._said = ""
        self._users_revision = 0
        """The revision of the users in which this start has set the password, 0 if it has not."""

    def run(self) -> None:
        steps = self._all_answer, self._protected, self._registered, self._opened, self._serves
        for step in steps:
            self._wait(step)

    def _wait(self, step: Callable[[], None]) -> None:
        """Repeat a step until it succeeds; its EraftErrors say what is still missing."""

        def problem() -> str:
            for node in self._cluster.nodes:
                cluster_nodes.check_alive(node)
            try:
                step()
            except EraftError as error:
                _check_login(error.__cause__ or error)
                return str(error)
            return ""

        found = processes.wait_while(
            problem, self._deadline_s, self._say_cause, self._quiet_until_s
        )
        if found:
            raise CommandFailed(f"gave up after {self._timeout_s:g} s: {self._cause(found)}")

    def _say_cause(self, problem: str) -> None:
        cause = self._cause(problem)
        if cause != self._said:
            self._said = cause
            print(f"waiting: {cause}", file=sys.stderr, flush=True)

    def _cause(self, problem: str) -> str:
        """Return the root cause of a problem: a full disk, if there is one."""
        return status_report.full_disk([*self._statuses().values()]) or problem

    def _statuses(self) -> dict[int, status_report.Status]:
        return status_report.ask_all({node.id: node.admin for node in self._cluster.nodes})

    def _all_answer(self) -> None:
        try:
            for node in self._cluster.nodes:
                cluster_nodes.check_answers(node)
        except CommandFailed:
            # Give up on the login only if all nodes refuse it, because a single one may have
            # outdated users. And never do so for a new cluster: it accepts this login, so a
            # refusal comes from another cluster that holds its ports.
            errors = [answer.get("error", "") for answer in self._statuses().values()]
            if self._cluster.opened and all(it.startswith(_LOGIN_CODES) for it in errors):
                raise admin.Refused(errors[0]) from None
            raise

    def _table(self) -> Table:
        table: Table = admin.ask(self._where, "META", "QUERY")
        return table

    def _protected(self) -> None:
        self._users_revision = default_password.apply(self._where, default_password.login_digest())

    def _registered(self) -> None:
        unknown = unregistered(self._table(), [node.id for node in self._cluster.nodes])
        if unknown:
            name = self._cluster.node(str(unknown[0])).name
            raise CommandFailed(f"{name} has not registered with the metaserver")

    def _opened(self) -> None:
        """Create the groups and open the cluster, unless it is open already."""
        ids = {node.name: node.id for node in self._cluster.nodes}
        groups = {
            group.gid: [ids[name] for name in group.nodes if name in ids]
            for group in self._cluster.groups
        }
        if bootstrap.make_groups(self._where, groups, self._cluster.mode):
            self._cluster.opened = True  # noted before, because an open cluster may have keys
            cluster_file.write(self._directory, self._cluster)
            bootstrap.open_buckets(self._where)

    def _serves(self) -> None:
        """Check that all buckets are owned, all nodes up to date, and all groups answer a read."""
        table = self._table()
        self._cluster.follow(table)
        answers = self._statuses()
        for node in self._cluster.nodes:
            answer = answers[node.id]
            if "error" in answer:
                raise CommandFailed(f"{node.name}: {answer['error']}")
            if answer["table_version"] < table["version"]:
                raise CommandFailed(
                    f"{node.name} has version {answer['table_version']} of the config table, "
                    f"but the newest is {table['version']}"
                )
            if answer["users_revision"] < self._users_revision:
                raise CommandFailed(f"{node.name} does not know the password yet")
        groups = status_report.group_rows([answers[node.id] for node in self._cluster.nodes])
        leaderless = [group["gid"] for group in groups if group["leader"] is None]
        if leaderless:
            raise CommandFailed(f"groups without a leader: {', '.join(map(str, leaderless))}")
        if buckets_to_move(table["moves"], table["wanted"]):
            return  # the remaining checks hold only while no bucket moves
        owned = status_report.buckets_owned(groups)
        if owned != BUCKETS:
            raise CommandFailed(f"only {owned} of {BUCKETS} buckets are owned")
        if self._cluster.mode == STANDALONE:
            self._read_at_each_node(table)
            return
        leaders = {group["gid"]: self._cluster.node(str(group["leader"])) for group in groups}
        self._read_from_each(table, leaders)
        self._check_views(table, leaders)

    def _read_at_each_node(self, table: Table) -> None:
        """Let every node relay a GET to every group that has a database."""
        for node in self._cluster.nodes:
            failing = restated(EraftError, CommandFailed, f"{node.name} does not answer a read")
            with failing, _as_client(node) as connection:
                for first, *_ in databases(table).values():
                    connection.call("SELECT", first)
                    connection.call("GET", "eraft-start")

    def _read_from_each(self, table: dict[str, Any], leaders: dict[int, NodeEntry]) -> None:
        """Send a GET to the leader of every group with buckets: a linearizable read."""
        first_buckets = {gid: start for start, _, gid in table["buckets"]}
        for gid, bucket in first_buckets.items():
            failing = restated(EraftError, CommandFailed, f"group {gid} does not answer a read")
            with failing, _as_client(leaders[gid]) as connection:
                connection.call("GET", key_in(bucket))

    def _check_views(self, table: dict[str, Any], leaders: dict[int, NodeEntry]) -> None:
        """Check that every node names the leaders: some clients keep the first answer."""
        wanted = {start: leaders[gid].client for start, _, gid in table["buckets"]}
        for node in self._cluster.nodes:
            with _as_client(node) as connection:
                slots: Any = connection.call("CLUSTER", "SLOTS")
            named = {start: f"{host.decode()}:{port}" for start, _, (host, port, *_), *_ in slots}
            if named != wanted:
                raise CommandFailed(f"{node.name} does not know the leaders of all groups yet")


def _check_login(error: BaseException) -> None:
    """Raise CommandFailed if the error refuses the credentials, because waiting cannot help."""
    code = str(error).partition(" ")[0]
    if isinstance(error, admin.Refused) and code in _LOGIN_CODES:
        raise CommandFailed(
            f"cannot check that the cluster serves: the nodes refuse the login ({code}).\n"
            "Any nodes that this command started are stopped again. Repeat it with an operator's"
            " password in --password-file FILE, and with --user NAME unless that user is `default`."
        ) from error


def _as_client(node: NodeEntry) -> admin.Connection:
    """Return a connection to the client port that has no TLS, whatever the admin port speaks."""
    return admin.Connection(node.client, login=replace(credentials.mine, context=None))


def key_in(bucket: int) -> bytes:
    """Return a key that belongs to the bucket."""
    n = 0
    while hashing.bucket_of(key := b"eraft-start-%d" % n) != bucket:
        n += 1
    return key
