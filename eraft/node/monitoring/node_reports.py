"""Reports that nodes send each other once a second, for the console.

A report has a node's load, its faults, and the state of the groups that it leads. `Watch` builds
one with `of_node`, sends it with `encode`, and reads those of the peers with `decode`. Nodes of
different releases share a cluster, so `decode` ignores unknown fields and fills in missing ones.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Annotated, Any, NamedTuple

import orjson

from eraft import __version__, limits, schema
from eraft.databases import BY_BUCKET, DATABASES
from eraft.diagnosis.faults import Fault, read_codes, write_codes
from eraft.diagnosis.job_records import Jobs, write_jobs
from eraft.diagnosis.usage_records import CacheUsage, SizedUsage, StoppedScript, Usage, caches_among
from eraft.errors import ProtocolError
from eraft.node.monitoring import health
from eraft.node.node import Node
from eraft.node.peers.node_load import LATENCIES, Latencies
from eraft.node.table.meta_client import REPORT_ID, encode_answer
from eraft.schema import U32, U63, array, optional, whole


def _read_text(value: object, where: str) -> str:
    if not isinstance(value, str):
        raise ProtocolError(f"{where}: must be a string, not {schema.short(value)}")
    return _short(value)


_Text = Annotated[str, _read_text]
_Texts = Annotated[tuple[str, ...], array(_read_text, limits.REPORT_TEXTS)]


class MoveProgress(NamedTuple):
    """Progress of a move of buckets, as the leader of its target reports it."""

    epoch: int
    phase: _Text
    rows: int
    bytes: int
    passes: int
    waits: _Text
    """Reason for which the move waits, "" if it goes on."""


class GroupText(NamedTuple):
    """A group, and why it refuses writes or its replica takes no part."""

    gid: int
    why: _Text


class Commit(NamedTuple):
    """A group, and its commit index."""

    gid: int
    commit: int


_GroupTexts = Annotated[
    tuple[GroupText, ...], array(schema.Codec(GroupText).read_array, limits.REPORT_TEXTS)
]
_Moves = Annotated[
    tuple[MoveProgress, ...], array(schema.Codec(MoveProgress).read_array, limits.MOVES_OPEN)
]
_Commits = Annotated[
    tuple[Commit, ...], array(schema.Codec(Commit).read_array, limits.TABLE_GROUPS)
]
_Number = Annotated[int | None, optional(whole(0, U63))]


class Report(NamedTuple):
    """The state of a node in the last second; the defaults are for nodes that do not report.

    Nodes send it as JSON with the names of these fields, so the names stay.
    """

    commands_per_s: int = 0
    latencies: Annotated[Latencies | None, optional(LATENCIES.read_array)] = None
    cpu_percent: _Number = None
    """Share of one core."""
    uptime_s: _Number = None
    ailments: _Texts = ()
    """The faults of that node, as its `/health` gives them."""
    warnings: _Texts = ()
    """Reasons for which that node needs an operator soon."""
    damaged: bool = False
    """Whether the node's log is damaged, so that it has lost all of its replicas."""
    quarantined: _GroupTexts = ()
    """The groups whose replicas there do not take part, and why."""
    refusing: _GroupTexts = ()
    """The groups led there that take no writes, and why."""
    moves: _Moves = ()
    """The moves to the groups led there."""
    vetoes: _GroupTexts = ()
    """The groups without a leader whose replicas there have refused a vote, and why."""
    commits: _Commits = ()
    """The commit indexes of the groups that the node leads."""
    reaches: Annotated[tuple[int, ...], array(whole(1, U32), limits.TABLE_NODES)] = ()
    """The other nodes that are up, as seen from there."""
    peer: Annotated[str, partial(schema.address, optional=True)] = ""
    """The node's peer address, which the config table may not have yet."""
    version: _Text = ""
    """The node's release of eraft; "" from nodes that do not tell it yet."""
    busy_percent: _Number = None
    """The share of the time in which its event loop has run, or waited for a core."""
    restoring: Annotated[tuple[int, ...], array(whole(0, DATABASES - 1), DATABASES)] = ()
    """The databases led there that a restore has fenced."""
    stopped_scripts: Annotated[
        tuple[StoppedScript, ...],
        array(schema.Codec(StoppedScript).read_array, limits.STOPPED_KEYS),
    ] = ()
    caches: Annotated[
        tuple[CacheUsage, ...], array(schema.Codec(CacheUsage).read_array, DATABASES)
    ] = ()
    is_patient: Annotated[bool | None, optional(schema.boolean)] = None
    """Whether the node has a `patience_s`."""
    sized: Annotated[
        tuple[SizedUsage, ...], array(schema.Codec(SizedUsage).read_array, DATABASES)
    ] = ()
    """The databases with a size that are led there. Released nodes send only `caches`."""
    searching: Annotated[tuple[int, ...], array(whole(1, U32), limits.TABLE_GROUPS)] = ()
    """The groups led there in which the node is still looking for the job queues."""


_REPORT = schema.Codec(Report)
_UNKNOWN = orjson.loads(schema.dumps(Report()._asdict()))
"""The JSON of the defaults, for the fields that the report of an earlier release lacks."""


def of_node(
    node: Node,
    cpu_percent: int | None,
    busy_percent: int | None,
    up: Iterable[int] = (),
    sized: tuple[SizedUsage, ...] = (),
    searching: tuple[int, ...] = (),
) -> Report:
    """Return the report of this node; `up` are the nodes that have answered lately."""
    leading = [it for it in node.replicas.values() if it.serving and it.leading]
    refusing = [(replica.gid, node.disk_space.rejection_reason(replica)) for replica in leading]
    context = node.service.context
    return Report(
        node.load.stats.commands_per_s,
        node.load.latencies,
        cpu_percent,
        int(node.turn.now_s - context.started_s),
        _texts(health.faults(node)),
        _texts(health.warnings(node)),
        bool(node.quarantined),
        _by_group((gid, state.quarantined) for gid, state in node.quarantines.items()),
        _by_group(refusing),
        tuple(
            MoveProgress(
                move["epoch"],
                move["phase"],
                move["rows"],
                move["bytes"],
                move["passes"],
                _short(move["waits"] or ""),
            )
            for move in node.mover.progress()
        ),
        _by_group((replica.gid, replica.role_log.rejection) for replica in node.replicas.values()),
        tuple(Commit(it.gid, it.raft.commit) for it in node.replicas.values() if it.leading),
        tuple(it for it in up if it != node.node_id),
        node.address.peer,
        __version__,
        busy_percent,
        restoring(node),
        context.stopped_scripts.repeated(),
        caches_among(sized),
        node.options.patience_s > 0,
        sized,
        searching,
    )


def restoring(node: Node) -> tuple[int, ...]:
    """Return the databases led by a node that a restore has fenced."""
    led = node.service.batches.led
    return tuple(BY_BUCKET[it] for shard in led for it in shard.state_machine.ownership.fenced)


def encode(report: Report, usage: Usage | None = None, jobs: Jobs | None = None) -> bytes:
    """Return the frame that carries a report to another node.

    The frame looks like an answer of the metaserver to no request. Nodes of old releases drop such
    an answer, but would close the connection after a frame of an unknown kind.
    """
    codes = write_codes([*report.ailments, *(why for _, why in report.quarantined)])
    more = {"codes": codes, "usage": usage} | (write_jobs(jobs) if jobs else {})
    return encode_answer(REPORT_ID, report._asdict() | more)


def decode(form: dict[str, Any], where: str) -> Report:
    """Return the report of another node; later versions may tell more, and that is ignored."""
    known = {name: form[name] for name in Report._fields if name in form}
    report = _REPORT.read(_UNKNOWN | known, where)
    coded = read_codes(form.get("codes", []), where)
    return report._replace(
        ailments=tuple(coded.get(it, it) for it in report.ailments),
        quarantined=tuple(GroupText(gid, coded.get(it, it)) for gid, it in report.quarantined),
    )


def _texts(found: Iterable[str]) -> tuple[str, ...]:
    return tuple(map(_short, found))[: limits.REPORT_TEXTS]


def _by_group(found: Iterable[tuple[int, str]]) -> tuple[GroupText, ...]:
    return tuple(GroupText(gid, _short(why)) for gid, why in found if why)[: limits.REPORT_TEXTS]


def _short(text: str) -> str:
    """Return the start and the end of a long text, with its code."""
    limit = limits.REPORT_TEXT_CHARS
    if len(text) <= limit:
        return text
    # The second half gives up five characters for the dots and their spaces.
    cut = f"{text[: limit // 2]} ... {text[5 - limit // 2 :]}"
    return Fault(cut, text.code) if isinstance(text, Fault) else cut
