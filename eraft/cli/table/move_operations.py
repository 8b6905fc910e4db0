"""Resharding with `eraft meta`: move, leave, rebalance, cancel, pause and rate."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Callable

import orjson

from eraft import limits
from eraft.cli import admin
from eraft.cli.arguments import (
    CommandFailed,
    Commands,
    add_command,
    if_interrupted,
    positive,
    whole,
)
from eraft.cli.elections import through_elections
from eraft.cli.lifecycle import move_progress
from eraft.cli.nodes import Nodes, named_nodes
from eraft.cli.status import move_status, status_report
from eraft.cli.table.meta_request import ask, sends, show
from eraft.databases import STANDALONE
from eraft.errors import ConfigError, EraftError, ProtocolError
from eraft.metaserver import meta_command, operations
from eraft.metaserver.bucket_moves import outcome
from eraft.metaserver.operations import Rebalance
from eraft.types import BUCKETS

LOAD_S = 30.0
"""How long a leader has to measure the load before it counts."""

MOVE_TEXT = """
Gives buckets to a group. The command returns once the config table says so; the
groups' leaders then copy the keys while clients read and write them. A bucket
changes its owner when the new group has everything. In standalone mode db0 to db15
name the buckets of the databases.
"""
LEAVE_TEXT = """
Moves all buckets of a group to the others, those with the fewest buckets for
their weight first. Then the group is removed, with all its replicas. Its number is
never used again. To keep a group that is leaving, give it a weight.
"""
REBALANCE_TEXT = """
Gives each group its share of the buckets, in proportion to its weight, and moves
as few of them as possible. Use it after `join` and `weight`, which move nothing.
What other commands wanted of buckets that have not moved yet is forgotten.
In standalone mode only groups that leave give buckets away: `move` moves a database.
"""
CANCEL_TEXT = """
Leaves buckets where they are, all that have not moved yet if none are named. A move
under way is cancelled as a whole, unless it is completed before that.
"""


def add_parsers(inner: Commands) -> None:
    """Add the parsers of all operations on buckets."""
    leave = add_command(inner, "leave", run_leave, "move a group's buckets away", LEAVE_TEXT)
    leave.add_argument("gid", type=positive, metavar="GID")
    move = add_command(inner, "move", run_move, "move buckets to a group", MOVE_TEXT)
    move.add_argument("gid", type=positive, metavar="GID")
    weight = add_command(
        inner, "weight", sends("WEIGHT", "gid", "weight"), "set a group's share for `rebalance`"
    )
    weight.add_argument("gid", type=positive, metavar="GID")
    weight.add_argument("weight", type=positive, metavar="N")
    rebalance = add_command(
        inner, "rebalance", run_rebalance, "give each group its share", REBALANCE_TEXT
    )
    rebalance.add_argument(
        "--by",
        choices=("buckets", "bytes", "load"),
        default="buckets",
        help="what is shared: the buckets, the size of their keys and values, or the commands of"
        " the last minutes",
    )
    rebalance.add_argument("--dry-run", action="store_true", help="only say what would move")
    cancel = add_command(inner, "cancel", run_cancel, "leave buckets where they are", CANCEL_TEXT)
    for parser, count in ((move, "+"), (cancel, "*")):
        parser.add_argument(
            "buckets", type=_buckets, nargs=count, metavar="BUCKET", help="as 8192, 0-4095, or db3"
        )
    for parser in (leave, move, rebalance, cancel):
        parser.add_argument(
            "--wait", action="store_true", help="return only when the buckets have moved"
        )
    add_command(inner, "pause", sends("PAUSE"), "begin no new moves; those under way go on")
    add_command(inner, "resume", sends("RESUME"), "begin new moves again")
    rate = add_command(
        inner, "rate", sends("RATE", "bytes_per_s"), "limit how fast buckets are copied"
    )
    rate.add_argument(
        "bytes_per_s",
        type=lambda text: whole(text, "a whole number of bytes per second"),
        metavar="BYTES_PER_S",
        help="for all groups that a node leads together, 0 for no limit",
    )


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
    words = [args.gid, *args.buckets]
    buckets = _named_buckets(args)
    return _move(
        args, "MOVE", words, lambda nodes, version: move_progress.arrival(nodes, version, buckets)
    )


def run_rebalance(args: argparse.Namespace) -> int:
    words = [] if args.by == "buckets" else [args.by, *measured(named_nodes(args), args.by)]
    if args.dry_run:
        return _dry_run(args, words)
    return _move(
        args,
        "REBALANCE",
        words,
        lambda nodes, version: move_progress.arrival(nodes, version, range(BUCKETS)),
    )


def _dry_run(args: argparse.Namespace, words: list[str | int]) -> int:
    """Print the effect that `rebalance` would have on the present table."""
    asked = operations.parse([str(word).encode() for word in ("REBALANCE", *words)])
    assert isinstance(asked, Rebalance)
    changed, reply = outcome(move_progress.read_table(named_nodes(args)), asked)
    if isinstance(reply, str):
        raise CommandFailed(reply)
    if args.json:
        print(orjson.dumps({"wanted": changed.to_dict()["wanted"], **reply}).decode())
    else:
        print(f"rebalance: nothing is changed; it would mean: {reply['note']}")
    return 0


def run_cancel(args: argparse.Namespace) -> int:
    _named_buckets(args)
    return _move(args, "CANCEL", args.buckets, lambda *_: move_progress.cancellation)


def _move(
    args: argparse.Namespace,
    name: str,
    words: list[str | int],
    left_since: Callable[[Nodes, int], move_progress.Left],
) -> int:
    """Send a command that moves buckets; with --wait, return when they have moved."""
    nodes = named_nodes(args)
    answer = ask(nodes, name, *words)
    show(args, name.lower(), answer)
    if not args.json:
        for line in _leaderless(nodes):
            print(line)
    if args.wait:
        stop = f"the moves go on; to stop them: eraft meta cancel --node {nodes.first}"
        with if_interrupted("the cancellation goes on" if name == "CANCEL" else stop):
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
            return [f"group {gid} has no leader: its new buckets wait" for gid in sorted(awaiting)]
    return []


def measured(known: Nodes, by: str) -> list[int]:
    """Return the bytes or the load of ranges of buckets, as the groups' leaders report them."""
    answers = through_elections(lambda: _measurements(known, by))
    sums = [0] * limits.LOAD_RANGES
    for leader, answer in answers.items():
        if by == "load" and answer["measured_s"] < LOAD_S:
            raise CommandFailed(
                f"node {leader} has led a group for only {answer['measured_s']:.0f} s, which says"
                f" little about its load: try again after {LOAD_S:.0f} s"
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
