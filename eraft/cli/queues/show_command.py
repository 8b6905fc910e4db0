"""`eraft queues show` and `eraft queues find`: the jobs of a queue.

Both ask a node for one page after another, with the admin command JOBS. `show` is a search without
a text. `node/monitoring/queues/job_pages.py` answers the requests.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

import orjson

from eraft import limits, quoting
from eraft.cli.flags.cluster_flags import named_nodes
from eraft.cli.queues import lookup
from eraft.databases import STANDALONE
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.elections import through_elections
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.cluster_client.status_report import Status
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import progress_line

_NEEDS_USER: Final = (
    "NOAUTH jobs are read with the rights of a user, so a certificate is not enough:"
    " give --user and --password-file"
)


class _LeaderChanged(CommandFailed):
    """The node that has reported a queue no longer leads its group."""


def run(args: argparse.Namespace) -> int:
    attempt = partial(_find_jobs, named_nodes(args), args)
    search, jobs, unsearched_groups = through_elections(attempt, retried=_LeaderChanged)
    progress_line.clear()
    if args.json:
        fields = {
            "searched": search.searched,
            "total": search.total,
            "complete": search.is_complete,
            "omits_active": search.omits_active,
            "omits_dead": search.omits_dead,
            "unsearched_groups": unsearched_groups,
        }
        print(orjson.dumps({"jobs": jobs, **fields}).decode())
    else:
        for job in jobs:
            print(_line(job))
        print(search.summary(len(jobs)), file=sys.stderr)
    if search.is_partial:
        print("you may not read the keys that it shares with other queues", file=sys.stderr)
    if search.omits_dead:
        print("you may not read the keys of its dead jobs", file=sys.stderr)
    return int(search.is_outrun or search.is_partial or search.omits_dead)


def _find_jobs(nodes: Nodes, args: argparse.Namespace) -> tuple[_Search, list[Status], list[int]]:
    """Return the search, its jobs, and the groups that may have another queue of this name."""
    usage = lookup.ask_usage(nodes)
    if (queue := lookup.chosen(usage, args)) is None:
        raise CommandFailed(f"{lookup.not_known(args)}, or name its key with `eraft queues watch`")
    search = _Search(nodes, queue, args)
    try:
        return search, list(islice(search.jobs(), args.limit)), usage["unsearched_groups"]
    except admin.Refused as error:
        if str(error).startswith(("MOVED", "CLUSTERDOWN")):
            raise _LeaderChanged(f"the group of the queue has no steady leader: {error}") from error
        if str(error).startswith("NOAUTH"):
            raise CommandFailed(_NEEDS_USER) from error
        raise


def _line(job: Status) -> str:
    why = f"({job['why']})" if "why" in job else ""
    return "  ".join(filter(None, (job["state"], job["id"], job["name"], why, job["text"])))


class _Search:
    """The pages of a queue, as one sequence of jobs."""

    def __init__(self, nodes: Nodes, queue: Status, args: argparse.Namespace) -> None:
        self.searched = 0
        self.total = 0
        self.is_complete = False
        self.is_outrun = False
        """Whether the search gave up, because the queue grows faster than it is read."""
        self.is_partial = False
        """Whether the user may not read the keys that the queue shares with others."""
        self.omits_active = False
        """Whether some jobs in progress are stored nowhere, or in keys that the user may not
        read."""
        self.omits_dead = False
        """Whether the user may not read the keys of the dead jobs."""
        self._has_moved = False
        """Whether the number of jobs has changed between two pages."""
        self._text: bytes = args.text
        self._request = queue["database"], queue["library"], queue["name"], args.state or ""
        table = nodes.ask("STATUS", "TABLE")
        # In cluster mode, only the leader reads a key.
        is_relayed = table.get("mode") == STANDALONE
        self._where = nodes.first if is_relayed else table["nodes"][str(queue["node_id"])]["admin"]

    def jobs(self) -> Iterator[Status]:
        """Yield the jobs of all pages. After a push, a later page may have some of them again."""
        cursor = ""
        seen = set[bytes]()
        allowed = 0
        with admin.Connection(self._where) as connection:
            while not (self.is_complete or self.is_outrun):
                page = connection.json("JOBS", *self._request, self._text, cursor)
                self._has_moved |= bool(cursor) and page["total"] != self.total
                self.searched += page["searched"]
                self.total = page["total"]
                self.is_partial = page["is_partial"]
                self.omits_active = page.get("omits_active", False)  # 0.18.0 does not tell
                self.omits_dead = page.get("omits_dead", False)
                # Give up after far more jobs than the queue had at the first page.
                allowed = allowed or 4 * self.total + 10 * limits.JOBS_SEARCHED
                if self._text and sys.stderr.isatty():
                    progress_line.show(f"searched {self.searched:,} of {self.total:,} jobs")
                for job in page["jobs"]:
                    # Only a search for a text skips repeated jobs, and only those that have an id.
                    if not (self._text and job["id"] and orjson.dumps(job) in seen):
                        seen.add(orjson.dumps(job))
                        yield job
                cursor = page["cursor"]
                self.is_complete = cursor is None
                self.is_outrun = not self.is_complete and self.searched > allowed

    def summary(self, found: int) -> str:
        """Return what was read, and whether that was all."""
        jobs = quoting.counted(found, "job", grouped=True)
        if not self._text and self.omits_active:
            jobs += " (workers may have others, which they do not store)"
        if not self._text:
            return (
                jobs if self.is_complete else f"{jobs} of {max(self.total, found):,}; see --limit"
            )
        of = "" if self.is_complete else f" of {max(self.total, self.searched):,}"
        moved = "; the queue has changed meanwhile" if self._has_moved else ""
        end = "" if self.is_complete else "; see --limit"
        if self.is_outrun:
            end = "; it grows faster than the search proceeds"
        omitted = "; jobs in progress cannot be searched" if self.omits_active else ""
        return f"found {jobs} in {self.searched:,}{of}{moved}{omitted}{end}"
