"""Resharding with `eraft meta`: move, leave, rebalance, cancel, pause and rate."""

from __future__ import annotations

import argparse
import contextlib
import shlex
from collections.abc import Callable
from functools import partial

import orjson

from eraft import limits
from eraft.cli.arguments import Commands, add_command, add_switch, add_value, positive, whole
from eraft.cli.flags.cluster_flags import named_nodes
from eraft.cli.table.meta_request import sends, show
from eraft.databases import STANDALONE
from eraft.errors import ConfigError, EraftError, ProtocolError
from eraft.metaserver import meta_command, operations
from eraft.metaserver.bucket_moves import outcome
from eraft.metaserver.operations import Rebalance
from eraft.tools.cluster_client import admin, move_status, status_report
from eraft.tools.cluster_client.elections import through_elections
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.cluster_client.status_report import ask_metaserver
from eraft.tools.failures import CommandFailed, if_interrupted
from eraft.tools.supervisor.lifecycle import move_progress
from eraft.types import BUCKETS

LOAD_S = 30.0
"""How long a leader must have measured its load before `rebalance --by load` accepts the
figures."""

MOVE_TEXT = """
Moves buckets (hash slots) to a group. The command returns once the config table records the
move. The leaders then copy the keys, while clients keep reading and writing them. A bucket
changes its owner once the new group has all its data. In standalone mode, give db0 to db15
to move a database.
"""
LEAVE_TEXT = """
Moves all buckets (hash slots) of a group to the other groups, and then removes the group with
all its replicas. The buckets go first to the groups that have the fewest for their weight.
The group's id is never reused. To keep a group that is still leaving, give it a weight with
`eraft meta weight`.
"""
REBALANCE_TEXT = """
Divides the buckets (hash slots) between the groups in proportion to their weights, and moves
as few as possible. Run it after `join` or `weight`, which move nothing themselves. It replaces
any earlier plan for buckets that have not moved yet.

In standalone mode, it moves only the databases of groups that are leaving. Use
`eraft meta move` to move any other database.
"""
CANCEL_TEXT = """
Cancels the moves of the given buckets (hash slots), which stay with their current group. If
you name no buckets, it cancels all moves. A move in progress is cancelled with all its
buckets, unless it finishes first.
"""


def add_parsers(inner: Commands) -> None:
    """Add the parsers of all operations on buckets."""
    leave = add_command(
        inner, "leave", run_leave, "move all buckets off a group, and remove it", LEAVE_TEXT
    )
    add_value(leave, "gid", "GID", positive, "the group's id")
    move = add_command(inner, "move", run_move, "move buckets to a group", MOVE_TEXT)
    add_value(move, "gid", "GID", positive, "the group that gets the buckets")
    weight = add_command(
        inner,
        "weight",
        sends("WEIGHT", "gid", "weight"),
        "set the share of the buckets that `rebalance` gives a group",
    )
    add_value(weight, "gid", "GID", positive, "the group's id")
    add_value(weight, "weight", "N", positive, "the group's relative share")
    rebalance = add_command(
        inner,
        "rebalance",
        run_rebalance,
        "divide the buckets between the groups by their weights",
        REBALANCE_TEXT,
    )
    rebalance.add_argument(
        "--by",
        choices=("buckets", "bytes", "load"),
        default="buckets",
        help="balance the number of buckets (default), the size of their keys and values, or"
        " their commands in the last minutes",
    )
    add_switch(rebalance, "--dry-run", "show what would move, and change nothing")
    cancel = add_command(inner, "cancel", run_cancel, "cancel moves of buckets", CANCEL_TEXT)
    for parser, count in ((move, "+"), (cancel, "*")):
        summary = "a bucket (8192), a range (0-4095) or a database (db3)"
        add_value(parser, "buckets", "BUCKET", _buckets, summary, nargs=count)
    for parser in (leave, move, rebalance, cancel):
        add_switch(parser, "--wait", "wait until the moves have ended")
    add_command(
        inner, "pause", sends("PAUSE"), "stop starting new moves; moves in progress continue"
    )
    add_command(inner, "resume", sends("RESUME"), "start new moves again after `pause`")
    rate = add_command(
        inner, "rate", sends("RATE", "bytes_per_s"), "limit how fast buckets are copied"
    )
    summary = "the limit per node, shared by all groups that it leads; 0 for no limit"
    speed = partial(whole, what="a whole number of bytes per second")
    add_value(rate, "bytes_per_s", "BYTES_PER_S", speed, summary)


def _buckets(text: str) -> str:
    """Check one bucket or a range of them."""
    try:
        meta_command.parse_ranges([text.encode()])
    except ProtocolError:
        raise argparse.ArgumentTypeError(
            f"{text} is not a bucket from 0 to {BUCKETS - 1}, nor a range like 0-4095; several are"
            " separated by spaces; the databases are db0 to db15"
        ) from None
    return text


def _named_buckets(args: argparse.Namespace) -> list[int]:
    """Return each bucket that the arguments name; ConfigError if one is named twice."""
    ranges = meta_command.parse_ranges([word.encode() for word in args.buckets])
    buckets = [bucket for start, end in ranges for bucket in range(start, end + 1)]
    if len({*buckets}) < len(buckets):
        raise ConfigError("a bucket is named twice")
    has_database = any(word[0].isalpha() for word in args.buckets)
    if has_database and move_progress.read_table(named_nodes(args)).mode != STANDALONE:
        raise ConfigError("a cluster in cluster mode has no databases: name buckets")
    return buckets


def run_leave(args: argparse.Namespace) -> int:
    return _move(args, "LEAVE", [args.gid], lambda *_: move_progress.departure(args.gid))


def run_move(args: argparse.Namespace) -> int:
    arrival = partial(move_progress.arrival, buckets=_named_buckets(args))
    return _move(args, "MOVE", [args.gid, *args.buckets], arrival)


def run_rebalance(args: argparse.Namespace) -> int:
    words = [] if args.by == "buckets" else [args.by, *measured(named_nodes(args), args.by)]
    if args.dry_run:
        return _dry_run(args, words)
    return _move(args, "REBALANCE", words, move_progress.arrival)


def _dry_run(args: argparse.Namespace, words: list[str | int]) -> int:
    """Print the effect that `rebalance` would have on the present table."""
    asked = operations.parse([str(word).encode() for word in ("REBALANCE", *words)])
    assert isinstance(asked, Rebalance)
    # This is the metaserver's own rule, run on a copy of the table. A text as the reply is an
    # error.
    changed, reply = outcome(move_progress.read_table(named_nodes(args)), asked)
    if isinstance(reply, str):
        raise CommandFailed(reply)
    if args.json:
        print(orjson.dumps({"wanted": changed.to_dict()["wanted"], **reply}).decode())
    else:
        print(f"rebalance: dry run, nothing was changed: {reply['note']}")
    return 0


def run_cancel(args: argparse.Namespace) -> int:
    _named_buckets(args)  # only for its checks
    return _move(args, "CANCEL", args.buckets, lambda *_: move_progress.cancellation)


def _move(
    args: argparse.Namespace,
    name: str,
    words: list[str | int],
    left_since: Callable[[Nodes, int], move_progress.Left],
) -> int:
    """Send a command that moves buckets. With --wait, return once they have moved.

    `left_since` gets the nodes and the new version of the config table. It returns the function by
    which `move_progress.wait` learns what is left to do.
    """
    nodes = named_nodes(args)
    answer = ask_metaserver(nodes, name, *words)
    show(args, name.lower(), answer)
    if not args.json:
        for line in _leaderless(nodes):
            print(line)
    if args.wait:
        cancel = shlex.join(["eraft", "meta", "cancel", "--node", nodes.first])
        stop = f"the moves continue; to stop them: {cancel}"
        with if_interrupted("the cancellation continues" if name == "CANCEL" else stop):
            move_progress.wait(nodes, name.lower(), left_since(nodes, answer["version"]))
        if not args.json:
            print(f"{name.lower()}: done")
    return 0


def _leaderless(nodes: Nodes) -> list[str]:
    """Return a line for each group that cannot take the buckets that are to move to it."""
    with contextlib.suppress(EraftError):
        if awaiting := move_status.awaiting(nodes.ask("META", "QUERY")):
            groups = status_report.gather(nodes.addresses)["groups"]
            awaiting -= {group["gid"] for group in groups if status_report.leader_of(group)}
            return [f"group {gid} has no leader: moves to it wait" for gid in sorted(awaiting)]
    return []


def measured(known: Nodes, by: str) -> list[int]:
    """Return the bytes or the load of ranges of buckets, as the groups' leaders report them."""
    answers = through_elections(lambda: _measurements(known, by))
    sums = [0] * limits.LOAD_RANGES
    for leader, answer in answers.items():
        if by == "load" and answer["measured_s"] < LOAD_S:
            raise CommandFailed(
                f"node {leader} has led a group for only {answer['measured_s']:.0f} s, which is"
                f" too short to measure its load: try again after {LOAD_S:.0f} s"
            )
        sums = [total + value for total, value in zip(sums, answer["figures"], strict=True)]
    return sums


def _measurements(known: Nodes, by: str) -> dict[int, status_report.Status]:
    """Return the answer of each leading node; CommandFailed unless they count each group once."""
    report = status_report.gather(known.addresses)
    nodes = {node["node_id"]: node for node in report["nodes"]}
    leaders = {group["gid"]: group["leader"] for group in report["groups"] if group["buckets"]}
    answers = {
        leader: admin.ask(nodes[leader]["admin"], "STATUS", by, answer_s=status_report.COUNT_S)
        for leader in sorted({*leaders.values()} - {None})
    }
    for gid in leaders:
        count = sum(gid in answer["gids"] for answer in answers.values())
        if count != 1:
            why = "its leader has changed: try again" if count else "it has no leader that answers"
            raise CommandFailed(f"the {by} of group {gid} cannot be measured: {why}")
    return answers
