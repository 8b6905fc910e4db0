"""TIME, INFO, LATENCY, SLOWLOG and other commands about this node."""

from __future__ import annotations

from itertools import accumulate, islice
from typing import Any

from eraft._impl import resp
from eraft.node.commands import info
from eraft.node.commands.context import Args, ServerContext
from eraft.node.commands.error_texts import NO_REPLY, misused
from eraft.node.peers.node_load import percentile_us
from eraft.node.session.session import Session
from eraft.node.timings import BOUNDS_S, Histogram
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import parse_int

_server = CommandGroup("server")
_latency = CommandGroup("server", flags="admin noscript loading stale")
_latency.container("LATENCY", "2.8.13", "how long commands take", help_since="2.8.13")
_slowlog = CommandGroup("server", flags="admin loading stale")
_slowlog.container("SLOWLOG", "2.2.12", "slow commands", help_since="6.2.0")
_modules = CommandGroup("server", flags="admin noscript")
_modules.container("MODULE", "4.0.0", "modules")

_ALL_NODES = "request_policy:all_nodes"
_EACH = f"{_ALL_NODES} response_policy:all_succeeded"
_ANY = f"nondeterministic_output {_ALL_NODES} response_policy:special"


@_server.local(
    "TIME",
    "2.6.0",
    "Returns the server's Unix time",
    flags="loading stale fast",
    tips="nondeterministic_output",
)
def _time(context: ServerContext, _session: Session, _args: Args) -> Any:
    seconds, milliseconds = divmod(context.turn.wall_ms, 1000)
    return [b"%d" % seconds, b"%d" % (milliseconds * 1000)]


@_server.local(
    "MONITOR",
    "1.0.0",
    "Shows each command of this node's clients from now on",
    flags="admin noscript loading stale",
    differs="It shows only the commands of this node's clients. A command appears [when the"
    " node accepts it](notifications.md#monitor), before it is executed.",
)
def _monitor(_context: ServerContext, session: Session, _args: Args) -> Any:
    was_monitor = session.monitor
    session.monitor = True
    return NO_REPLY if was_monitor else resp.OK


@_server.local(
    "INFO [section [section ...]]",
    "1.0.0",
    "Returns facts and figures about the server",
    flags="loading stale",
    categories="dangerous",
    tips="nondeterministic_output request_policy:all_shards response_policy:special",
    differs="See [INFO](#info).",
)
def _info(context: ServerContext, session: Session, args: Args) -> Any:
    wanted = [arg.lower().decode("latin-1") for arg in args[1:]]
    return resp.Verbatim(info.text(context, session, wanted))


@_latency.local(
    "LATENCY HISTOGRAM [command [command ...]]",
    "7.0.0",
    "Tells how long reads and writes take",
    tips=_ANY,
    differs="There are only two histograms, [`read` and `write`](metrics.md).",
)
def _latency_histogram(context: ServerContext, session: Session, args: Args) -> Any:
    """Return cumulative counts by upper bound, as Redis does for each command."""
    wanted = {arg.lower() for arg in args[2:]}
    ends_us = [int(bound_s * 1e6) for bound_s in BOUNDS_S]
    found = {}
    for kind, histogram in context.turn.timings.of_clients(session.standalone).items():
        counts = list(accumulate(histogram.counts))
        if counts[-1] and (not wanted or kind in wanted):
            # Pair each bound with the counts before and at it. Empty buckets are left out.
            changes = zip(ends_us, [0, *counts], counts[:-1], strict=False)
            buckets = {end_us: count for end_us, before, count in changes if count > before}
            found[kind] = {b"calls": counts[-1], b"histogram_usec": buckets}
    return found


@_latency.local(
    "LATENCY DOCTOR",
    "2.8.13",
    "Reports in words how long commands take",
    tips=_ANY,
    differs="The report summarizes LATENCY HISTOGRAM, the syncs of the log, and SLOWLOG.",
)
def _latency_doctor(context: ServerContext, session: Session, _args: Args) -> Any:
    timings = context.turn.timings
    histograms = {**timings.of_clients(session.standalone), b"log sync": timings.log_syncs}
    lines = ["Latencies at this node since its start:"]
    lines += (f"- {kind.decode()}s: {_summary(it)}" for kind, it in histograms.items())
    if slow := timings.slow.found:
        longest_ms = max(it.duration_us for it in slow) / 1000
        lines.append(f"Commands in SLOWLOG: {len(slow)}. The slowest took {longest_ms:.2f} ms.")
    else:
        lines.append("SLOWLOG is empty.")
    lines.append("A write waits for the log syncs of a majority. `eraft status` names slow disks.")
    return resp.Verbatim("".join(f"{line}\n" for line in lines).encode())


def _summary(histogram: Histogram) -> str:
    count = sum(histogram.counts)
    if not count:
        return "none"
    mean_ms = histogram.sum_s / count * 1000
    p99_ms = percentile_us(histogram.counts, 0.99) / 1000
    return f"{count}, with a mean of {mean_ms:.2f} ms and a 99th percentile near {p99_ms:.2f} ms"


@_latency.local(
    "LATENCY RESET [event [event ...]]",
    "2.8.13",
    "Does nothing, because eraft records no latency events; see SLOWLOG",
    tips=_EACH,
)
def _latency_reset(_context: ServerContext, _session: Session, _args: Args) -> Any:
    """Return 0: eraft records no latency events, like a Redis whose threshold is 0."""
    return 0


@_latency.local(
    "LATENCY HISTORY event",
    "2.8.13",
    "Returns nothing, because eraft records no latency events; see SLOWLOG",
    tips=_ANY,
)
@_latency.local(
    "LATENCY LATEST",
    "2.8.13",
    "Returns nothing, because eraft records no latency events; see SLOWLOG",
    tips=_ANY,
)
@_modules.local(
    "MODULE LIST",
    "4.0.0",
    "Returns the modules: there are none",
    tips="nondeterministic_output_order",
)
def _nothing(_context: ServerContext, _session: Session, _args: Args) -> Any:
    """Return an empty list: there are no modules, and no events with spikes of latency."""
    return []


@_slowlog.local(
    "SLOWLOG GET [count:int]",
    "2.2.12",
    "Returns the last slow commands",
    tips=f"{_ALL_NODES} nondeterministic_output",
)
def _slowlog_get(context: ServerContext, _session: Session, args: Args) -> Any:
    count = parse_int(args[2]) if len(args) > 2 else 10
    if len(args) > 3:
        return misused(args)
    if count is None or count < -1:
        return resp.ReplyError(b"ERR count should be greater than or equal to -1")
    found = context.turn.timings.slow.found
    return [list(it) for it in islice(found, None if count < 0 else count)]


@_slowlog.local(
    "SLOWLOG LEN",
    "2.2.12",
    "Counts the slow commands",
    tips=f"{_ALL_NODES} response_policy:agg_sum nondeterministic_output",
)
def _slowlog_len(context: ServerContext, _session: Session, _args: Args) -> Any:
    return len(context.turn.timings.slow.found)


@_slowlog.local("SLOWLOG RESET", "2.2.12", "Forgets them", tips=_EACH)
def _slowlog_reset(context: ServerContext, _session: Session, _args: Args) -> Any:
    context.turn.timings.slow.found.clear()
    return resp.OK
