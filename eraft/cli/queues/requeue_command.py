"""`eraft queues requeue`: put dead jobs back into their queue."""

from __future__ import annotations

import argparse
import os
import sys
from collections import Counter
from contextlib import closing
from functools import partial
from typing import Final

import orjson

from eraft import quoting
from eraft.cli.flags.cluster_flags import named_nodes
from eraft.cli.queues import lookup
from eraft.databases import STANDALONE
from eraft.errors import ConfigError
from eraft.jobs import dead_jobs
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries import LIBRARIES, layout_of, unknown
from eraft.jobs.reader import Command
from eraft.jobs.requeueing import DeadJob, Refusal, Requeuer
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.key_client import KeyClient
from eraft.tools.cluster_client.nodes import mode_of
from eraft.tools.cluster_client.status_report import Status
from eraft.tools.failures import CommandFailed, if_interrupted

_MIN_HANDLE_CHARS: Final = 7
"""The min number of hex digits by which an operator can name a job's SHA-1."""
_ADVICE: Final = {
    "NOPERM": "; docs/reference/queues.md#rights names the rights that a requeue needs",
    "NOAUTH": "; a requeue uses a client port, so give --user and --password-file",
}
"""The advice that is added to an error, by the error's code."""
_SET_ASIDE_MEANWHILE: Final = "set aside meanwhile"


def run(args: argparse.Namespace) -> int:
    from eraft.tools.backup.restoring import client_addresses  # slow to load for other operations

    nodes = named_nodes(args)
    standalone = mode_of(nodes) == STANDALONE
    if args.database and not standalone:
        raise ConfigError("--database: in cluster mode there is only database 0")
    described = lookup.chosen(lookup.ask_usage(nodes), args)
    if args.library and not described:
        raise CommandFailed(lookup.not_known(args))
    # The nodes may not report a queue whose dead list is new, or is one of too many. The argument
    # is then taken as the key of the queue, which is enough to find that list.
    queue = _queue_id(described) if described else unknown.refilled_by(args.queue, None)
    database = described["database"] if described else args.database or 0
    sources = dead_jobs.sources_of(layout_of(queue), standalone=standalone)
    with (
        closing(KeyClient(client_addresses(nodes), database)) as client,
        if_interrupted("no job is lost or doubled: run the command again for the others"),
    ):
        requeuer = Requeuer(partial(_call, client), LIBRARIES[queue.library], sources)
        found = requeuer.dead_jobs()
        if not (described or found):
            raise CommandFailed(lookup.not_known(args))
        chosen = found if args.id is None else _with_id(found, os.fsdecode(args.id))
        outcome = requeuer.requeue(chosen)
    digests = {it.sha1 for it in chosen}
    left = [it for it in outcome.left if args.id is None or it.sha1 in digests]
    reasons = Counter(outcome.failures.get(it.sha1, _SET_ASIDE_MEANWHILE) for it in left)
    if args.json:
        print(orjson.dumps({"requeued": outcome.requeued, "left": len(left)}).decode())
    else:
        print(f"requeued {quoting.counted(outcome.requeued, 'job', grouped=True)}", flush=True)
    for why, count in reasons.items():
        jobs = quoting.counted(count, "job is", "jobs are", grouped=True)
        print(f"eraft: {jobs} still dead: {why}", file=sys.stderr)
    return 1 if left else 0


def _queue_id(described: Status) -> QueueId:
    if described.get("layout") is None or described["library"] not in LIBRARIES:
        raise CommandFailed("this command and the node are of different releases of eraft")
    return QueueId.from_fields(*described["layout"])


def _call(client: KeyClient, command: Command) -> admin.Reply:
    try:
        return client.call(command)
    except admin.Refused as error:
        advice = "".join(it for code, it in _ADVICE.items() if code in str(error))
        raise Refusal(f"{error}{advice}") from error


def _with_id(jobs: list[DeadJob], wanted: str) -> list[DeadJob]:
    """Return the jobs with an id, or else those whose SHA-1 begins so."""
    if found := [it for it in jobs if it.id == wanted]:
        return found
    if len(wanted) >= _MIN_HANDLE_CHARS:
        found = [it for it in jobs if it.sha1.startswith(wanted)]
    shown = quoting.shown(os.fsencode(wanted))
    if not found:
        advice = "give a whole id, or seven digits of a SHA-1; or it was requeued already"
        raise CommandFailed(f"no dead job has the id {shown}: {advice}")
    if len({it.sha1 for it in found}) > 1:
        raise ConfigError(f"the SHA-1 of several dead jobs begins with {shown}: give more digits")
    return found
