"""`eraft init`: formatting of a new node's data directory."""

from __future__ import annotations

import argparse

from eraft import limits
from eraft.cli.arguments import Commands, add_command, add_count, add_json, add_path
from eraft.errors import ConfigError
from eraft.net.ports.advertised import unusable
from eraft.storage.directory import format_directory
from eraft.tools.settings import address

TEXT = """
Formats DIR as the data directory of node N. DIR must be empty or not exist. The command
writes the node's identity, with a random store id, and an empty write-ahead log. You can
format a directory only once. If a node loses its directory, replace it with a node that has
a new id.

The metaserver is the Raft group that stores the cluster's configuration. --metaserver lists
its first members with their peer addresses, and must be the same on every node. Start with
1, 3 or 5 members. Other numbers work, but 2 members tolerate no failure, and 4 tolerate no
more failures than 3. For a node that you add later, list the current members instead.
"""
EXAMPLES = """
  eraft init --data-dir /var/lib/eraft --cluster-id shop --node-id 1 \\
      --metaserver 1=10.0.0.1:16379,2=10.0.0.2:16379,3=10.0.0.3:16379
  eraft init --data-dir ./n1 --cluster-id test --node-id 1 --metaserver 1=127.0.0.1:16379
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands, "init", run, "format the data directory of a new node", TEXT, EXAMPLES
    )
    add_path(parser, "--data-dir", "DIR", "the directory to format", required=True)
    parser.add_argument(
        "--cluster-id", required=True, metavar="C", help="the cluster's name, the same on all nodes"
    )
    add_count(parser, "--node-id", "the node's id, unique in the cluster", required=True)
    parser.add_argument(
        "--metaserver",
        required=True,
        metavar="ID=HOST:PEERPORT,...",
        help="the members of the metaserver, with their peer addresses",
    )
    add_count(
        parser,
        "--segment-size-bytes",
        "the size of the log's first segment (default %(default)s)",
        default=limits.SEGMENT_SIZE_BYTES,
    )
    add_json(parser)


def parse_metaserver(text: str) -> dict[int, str]:
    """Return the initial members' peer addresses by node id; ConfigError names a wrong item."""
    nodes: dict[int, str] = {}
    form = "ID=HOST:PEERPORT"
    for node, text_of_address in address.named(text, "--metaserver", form):
        if not (node.isascii() and node.isdigit()):
            raise ConfigError(f"--metaserver: {node + '=' + text_of_address!r} is not {form}")
        if int(node) in nodes:
            raise ConfigError(f"--metaserver: node {node} is listed twice")
        where = address.known(text_of_address, f"--metaserver: node {node}")
        if where in nodes.values():
            raise ConfigError(f"--metaserver: {where} is listed twice")
        nodes[int(node)] = where
    for node_id, where in nodes.items():
        why = unusable(where, nodes.values())
        if why:
            raise ConfigError(f"--metaserver: node {node_id}: {where}: {why}")
    # The order decides the replica ids, so it has to be the same on all nodes.
    return dict(sorted(nodes.items()))


def run(args: argparse.Namespace) -> int:
    if len(args.cluster_id) > limits.NAME_CHARS:
        raise ConfigError(f"--cluster-id: longer than {limits.NAME_CHARS} characters")
    identity = format_directory(
        args.data_dir,
        args.cluster_id,
        args.node_id,
        parse_metaserver(args.metaserver),
        segment_size_bytes=args.segment_size_bytes,
    )
    if args.json:
        import orjson

        print(orjson.dumps(identity, option=orjson.OPT_NON_STR_KEYS).decode())
    else:
        print(
            f"formatted {args.data_dir} for node {identity.node_id} of cluster "
            f"{identity.cluster_id!r}, store {identity.store_id}"
        )
    return 0
