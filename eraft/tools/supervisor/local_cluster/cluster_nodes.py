"""The node processes of a local cluster: their command lines, their start and their end.

`cluster_start.py`, `local_members.py` and the operations of `eraft cluster` call these functions.
Each node is a process of `eraft serve` that outlives the command that has started it.
"""

import signal
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from eraft import limits
from eraft.storage.directory import QUICK_SEGMENT_BYTES, format_directory
from eraft.tools.cluster_client import first_release, status_report
from eraft.tools.failures import CommandFailed
from eraft.tools.settings import node_settings
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.local_cluster.cluster_file import HOST, Cluster, NodeEntry
from eraft.tools.supervisor.local_cluster.free_ports import PORT_KINDS, port_kinds
from eraft.tools.supervisor.machines import capacity

STOP_S = limits.STOP_S + limits.SHUT_DOWN_S + 2
"""How long a node may take to obey a signal."""
ANSWER_S = 30.0
"""How long a started node may take to answer."""


def new_node(
    directory: Path,
    node_id: int,
    ports: Iterable[int],
    like: Sequence[str],
    *,
    sentinel_ports: bool = False,
    **settings: Any,
) -> NodeEntry:
    """Return the entry of a new node with the command line `like`, apart from these settings."""
    name = f"n{node_id}"
    data_dir = str(directory / name)
    tls = "tls_cert" in settings or node_settings.flag("tls_cert") in like
    kinds = port_kinds(tls=tls, sentinel=sentinel_ports)
    addresses = {kind: f"{HOST}:{port}" for kind, port in zip(kinds, ports, strict=True)}
    command = list(like)
    for setting, value in {"data_dir": data_dir, **addresses, **settings}.items():
        flag, *words = node_settings.flag_words(setting, value)
        if flag in command:
            command[command.index(flag) + 1] = words[0]
        else:
            command += [flag, *words]
    return NodeEntry(
        name=name,
        id=node_id,
        state="stopped",
        pid=None,
        **{kind: addresses[kind] for kind in PORT_KINDS},
        data_dir=data_dir,
        log=str(directory / f"{name}.log"),
        command=command,
    )


def format_node(cluster: Cluster, node: NodeEntry, metaserver: Mapping[int, str]) -> None:
    """Do what `eraft init` does."""
    size = int(node.setting("segment_size_bytes") or limits.SEGMENT_SIZE_BYTES)
    # A node writes its first log segment before it serves, so a small one makes the start quick.
    size = min(size, QUICK_SEGMENT_BYTES)
    format_directory(
        node.data_dir, cluster.cluster_id, node.id, metaserver, segment_size_bytes=size
    )


def spawn(cluster: Cluster, node: NodeEntry) -> None:
    """Start the node's process, also if another release has made the cluster."""
    # Keep the stored flags, but run them with this interpreter and this eraft.
    node.command = [*processes.SERVE, *node.command[node.command.index("serve") + 1 :]]
    command = list(node.command)
    memory_bytes = int(node.setting("client_memory_bytes") or limits.CLIENT_MEMORY_BYTES)
    # The nodes share this machine, so each gets its share of the memory for the unset limits.
    room = capacity.measure()
    for name, share_bytes in room.shares(len(cluster.nodes), memory_bytes).items():
        # The shares are not stored in cluster.json, because the memory and the number of nodes can
        # change.
        if not int(node.setting(name) or 0):
            command += node_settings.flag_words(name, share_bytes)
    io_thread = room.io_thread(len(cluster.nodes), node.setting("io_thread"))
    command += node_settings.flag_words("io_thread", io_thread)
    node.pid = processes.spawn(command, Path(node.log))


def start_stopped(cluster: Cluster) -> list[NodeEntry]:
    """Start all nodes that are stopped and return them."""
    for node in cluster.nodes:
        if node.state == "paused":
            raise CommandFailed(f"{node.name} is paused: run `eraft cluster resume {node.name}`")
    stopped = [node for node in cluster.nodes if node.state == "stopped"]
    for node in stopped:
        spawn(cluster, node)
    return stopped


def check_release(nodes: list[NodeEntry]) -> None:
    """Raise CommandFailed if nodes run that would refuse those that this program starts."""
    answers = status_report.ask_all(
        {node.id: node.admin for node in nodes if node.state == "running"}
    )
    # Only the first release is incompatible. A node without an answer is not taken for one of it.
    old = [
        node.name for node in nodes if first_release.is_earlier(answers.get(node.id, {"error": ""}))
    ]
    if old:
        raise CommandFailed(
            f"{', '.join(old)} still run an older eraft that is incompatible with this one: run"
            " `eraft cluster stop`, then `eraft cluster start`"
        )


def check_alive(node: NodeEntry) -> None:
    """Raise CommandFailed with the end of the node's log if its process has ended."""
    if processes.state(node.pid, node.data_dir) == "stopped":
        raise CommandFailed(
            f"{node.name} failed to start; the end of {node.log}:\n{processes.log_tail(node.log)}"
        )


def check_answers(node: NodeEntry) -> None:
    """Raise CommandFailed unless the node's own process answers at its admin port.

    The node then listens at its other ports too: it binds all of them or ends.
    """
    answer = status_report.ask_all({node.id: node.admin})[node.id]
    if "error" in answer:
        raise CommandFailed(f"{node.name}: {answer['error']}")
    if answer["pid"] != node.pid:
        raise CommandFailed(
            f"{node.name}: another process answers at {node.admin}: pid {answer['pid']},"
            f" node {answer['node_id']} of cluster {answer['cluster_id']!r}"
        )


def wait_answers(node: NodeEntry) -> None:
    """Wait until the node answers clients."""

    def answers() -> bool:
        check_alive(node)
        try:
            check_answers(node)
        except CommandFailed:
            return False
        return True

    if not processes.wait_until(answers, ANSWER_S):
        raise CommandFailed(f"{node.name} does not answer clients after {ANSWER_S:g} s")


def live_pid(node: NodeEntry) -> int:
    """Return the node's process id; CommandFailed if the node is stopped."""
    if node.pid is None:
        raise CommandFailed(f"{node.name} is not running")
    return node.pid


def kill(node: NodeEntry) -> int:
    """Send SIGKILL, wait until the process is gone, and return its id."""
    pid = live_pid(node)
    processes.send(pid, signal.SIGKILL)
    if not processes.wait_gone(pid, STOP_S):
        raise CommandFailed(f"{node.name}: process {pid} still runs {STOP_S:g} s after SIGKILL")
    return pid


def stop(nodes: list[NodeEntry]) -> int:
    """Stop the nodes cleanly, all at once, and return how many ran.

    A node that does not stop in time is killed and named in a CommandFailed.
    """
    running = [(node.name, node.pid) for node in nodes if node.pid is not None]
    for _, pid in running:
        processes.send(pid, signal.SIGTERM)
        processes.send(pid, signal.SIGCONT)  # a paused node could not handle SIGTERM
    hung = []
    for name, pid in running:
        if not processes.wait_gone(pid, STOP_S):
            processes.send(pid, signal.SIGKILL)
            processes.wait_gone(pid, STOP_S)
            hung.append(name)
    if hung:
        raise CommandFailed(
            f"{', '.join(hung)} did not stop within {STOP_S:g} s of SIGTERM and was killed"
        )
    return len(running)


def signal_and_wait(node: NodeEntry, number: signal.Signals, wanted: str) -> None:
    """Send a signal and wait until the process is `running` or `paused`."""
    pid = live_pid(node)
    processes.send(pid, number)
    if not processes.wait_until(lambda: processes.state(pid, node.data_dir) == wanted, STOP_S):
        raise CommandFailed(f"{node.name} is not {wanted} after {STOP_S:g} s")
