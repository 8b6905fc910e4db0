"""`eraft cluster`: a whole cluster on this machine, for trials and tests.

It does nothing that `eraft init`, `eraft serve` and `eraft meta` cannot do step by step.
"""

from __future__ import annotations

import argparse
import shlex
import signal
from pathlib import Path

from eraft.cli.arguments import (
    Commands,
    add_command,
    add_count,
    add_mode,
    add_operations,
    add_path,
    add_switch,
    add_timeout,
    add_value,
    positive,
)
from eraft.cli.flags import login_flags, setting_flags
from eraft.cli.local_cluster import cluster_groups, cluster_members
from eraft.cli.status import status_command
from eraft.databases import CLUSTER, STANDALONE
from eraft.quoting import counted
from eraft.tools.cluster_client import credentials
from eraft.tools.settings import node_settings
from eraft.tools.supervisor.local_cluster import cluster_file, cluster_nodes, cluster_start

TEXT = """
Runs a whole cluster on this machine, so that you can try eraft and test failures. Each node
is a process, and all files are in one directory. DIR/cluster.json lists the groups, and the
nodes with their addresses, process ids and command lines. Every operation updates that file.
"""
EXAMPLES = """
  eraft cluster start --dir ./try                     3 nodes, 2 groups with 3 replicas each
  eraft cluster start --dir ./many --mode cluster     for Redis Cluster clients
  eraft cluster status --dir ./try
  eraft cluster kill n2 --dir ./try                   simulate a crash
  eraft cluster restart n2 --dir ./try
  eraft cluster replace-node n2 --dir ./try           replace n2 with a new node
  eraft cluster add-group --dir ./try                 add a shard, and move buckets to it
  eraft cluster stop --dir ./try
"""
START_TEXT = """
Starts a cluster and waits until it is ready: every bucket (hash slot) has an owner, every node
has the newest config table, and every group has answered a linearizable read.

If DIR already holds a cluster, the command starts only its stopped nodes. Give the same flags
as the first time, or none. You can change only --skip-commands, --free-disk-bytes,
--patience-s and --io-thread, after `eraft cluster stop`, and the cluster keeps the new values.

If the cluster has a password, give --password-file. If the user `default` has no password, the
command sets the one in that file, unless --user names another user.

The command accepts the settings of `eraft serve` and passes them to every node. If you give
a certificate for 127.0.0.1, the nodes use TLS with each other, and each opens an additional
port for TLS clients:

  eraft certs --cluster-id try --dir certs local=127.0.0.1
  eraft cluster start --dir ./try --tls-ca certs/ca.crt \\
    --tls-cert certs/local.crt --tls-key certs/local.key
"""
MODE_TEXTS = {
    STANDALONE: "standalone mode: each node looks like one whole Redis, and works with any client",
    CLUSTER: "cluster mode: clients must support Redis Cluster;"
    " for job libraries, start a new cluster with --mode standalone",
}


def add_parser(commands: Commands) -> None:
    inner = add_operations(
        commands, "cluster", "run a test cluster on this machine", TEXT, EXAMPLES
    )

    start = add_command(
        inner,
        "start",
        run_start,
        "start a new cluster, or the stopped nodes of an existing one",
        START_TEXT,
    )
    add_mode(start)
    add_count(start, "--nodes", "the number of nodes (default 3)")
    add_count(start, "--groups", "the number of groups, or shards (default 2)")
    add_count(start, "--replicas", "the number of replicas per group (default 3)")
    summary = (
        "use P, P+1, ... as client ports, followed by the peer, admin, HTTP and TLS ports"
        " (default: free ports)"
    )
    add_value(start, "--base-port", "P", positive, summary)
    add_switch(
        start,
        "--sentinel-ports",
        "open a sentinel port and a replica port on each node, for Sentinel clients",
    )
    add_timeout(start, 60.0)
    without = "data_dir", "peers_at", "awaits_password", *node_settings.ADDRESSES
    setting_flags.add_flags(start, without=without)
    add_command(inner, "stop", run_stop, "stop all nodes cleanly (SIGTERM)")
    shown = add_command(
        inner,
        "status",
        status_command.run,
        "show the cluster's state, like `eraft status --dir DIR`",
    )
    shown.set_defaults(node=None)
    status_command.add_output(shown)
    for name, run, summary in (
        ("kill", run_kill, "kill a node (SIGKILL), and wait until its process is gone"),
        ("restart", run_restart, "restart a node, and wait until it answers clients"),
        ("pause", run_pause, "pause a node's process (SIGSTOP)"),
        ("resume", run_resume, "resume a paused node (SIGCONT)"),
    ):
        operation = add_command(inner, name, run, summary)
        operation.add_argument(
            "name", metavar="NODE", help="the node's name, such as n1, or its id"
        )
    cluster_members.add_parsers(inner)
    cluster_groups.add_parsers(inner)
    for operation in inner.choices.values():
        add_path(operation, "--dir", "DIR", "the cluster's directory", required=True)
        login_flags.add_flags(operation, again=True, tls=False)  # here --tls-* are the nodes' files


def directory(args: argparse.Namespace) -> Path:
    return Path(args.dir).absolute()


def run_start(args: argparse.Namespace) -> int:
    settings = setting_flags.given_flags(args)
    for name in node_settings.PATHS:
        if path := settings.pop(name, ""):
            settings[name] = str(Path(path).absolute())  # nodes run in another directory
    flags = cluster_start.StartFlags(
        args.nodes,
        args.groups,
        args.replicas,
        args.base_port,
        settings,
        args.mode,
        args.sentinel_ports,
    )
    cluster = cluster_start.start(directory(args), flags, args.timeout_s)
    for node in cluster.nodes:
        tls = node.setting("client_tls")
        client = f"{node.client}, with TLS {tls}" if tls else node.client
        if sentinel := node.setting("sentinel"):
            client += f", sentinel {sentinel}"
        http = f", {'https' if tls else 'http'}://{node.http}" if node.http else ""
        print(f"{node.name}: pid {node.pid}, client {client}, admin {node.admin}{http}")
    print(MODE_TEXTS[cluster.mode])
    print(f"the cluster is ready; try: {shlex.join(redis_cli(cluster.nodes[0], cluster.mode))}")
    return 0


def redis_cli(node: cluster_file.NodeEntry, mode: str) -> list[str]:
    """Return the command line of a client of this node."""
    tls = node.setting("client_tls")
    words = ["redis-cli", "-c"] if mode == CLUSTER else ["redis-cli"]
    words += ["-p", (tls or node.client).rpartition(":")[2]]
    if tls:
        # The CA of a company's own certificate may be unknown here, so the user gets a placeholder.
        ca = "COMPANY_CA" if node.setting("client_tls_cert") else node.setting("tls_ca")
        words += ["--tls", "--cacert", node.setting("client_tls_ca") or ca]
    if node_settings.flag("tls_client_certs") in node.command:
        words += ["--cert", node.setting("tls_cert"), "--key", node.setting("tls_key")]
    if credentials.mine.user:
        words += ["--user", credentials.mine.user, "--askpass"]
    return words


def run_stop(args: argparse.Namespace) -> int:
    with cluster_file.changing(directory(args)) as cluster:
        count = cluster_nodes.stop(cluster.nodes)
    print(f"stopped {counted(count, 'node')}" if count else "no node was running")
    return 0


def run_kill(args: argparse.Namespace) -> int:
    with cluster_file.changing(directory(args)) as cluster:
        node = cluster.node(args.name)
        pid = cluster_nodes.kill(node)
    print(f"killed {node.name}, pid {pid}")
    return 0


def run_restart(args: argparse.Namespace) -> int:
    # `check_release` refuses if other nodes still run an incompatible earlier release. It comes
    # before `changing` rewrites cluster.json, which the earlier release must still be able to read.
    known = cluster_file.read(directory(args))
    cluster_file.check_not_moved(directory(args), known)
    others = [node for node in known.nodes if node is not known.node(args.name)]
    cluster_nodes.check_release(others)
    with cluster_file.changing(directory(args)) as cluster:
        node = cluster.node(args.name)
        cluster_nodes.stop([node])
        cluster_nodes.spawn(cluster, node)
        cluster_nodes.wait_answers(node)
    print(f"{node.name}: pid {node.pid}, answers clients at {node.client}")
    return 0


def run_pause(args: argparse.Namespace) -> int:
    with cluster_file.changing(directory(args)) as cluster:
        node = cluster.node(args.name)
        cluster_nodes.signal_and_wait(node, signal.SIGSTOP, "paused")
    print(f"paused {node.name}, pid {node.pid}")
    return 0


def run_resume(args: argparse.Namespace) -> int:
    with cluster_file.changing(directory(args)) as cluster:
        node = cluster.node(args.name)
        paused = node.state == "paused"
        cluster_nodes.signal_and_wait(node, signal.SIGCONT, "running")
    print(f"resumed {node.name}, pid {node.pid}" if paused else f"{node.name} was not paused")
    return 0
