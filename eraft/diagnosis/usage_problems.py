"""The problems of queues, scripts, sizes, disks, restores and the archive, from STATUS USAGE.

`find` and `headline` take the JSON of `Watch.usage_for` in `node/monitoring/cluster_watch.py`. The
console and `eraft status` add the results to those of `problems.py`. A *neglected* queue is one
that is stuck, or has a job that is older than its limit.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from eraft import limits
from eraft.diagnosis import size_problems
from eraft.diagnosis.advice import duration, sentence
from eraft.diagnosis.problems import Level, Problem
from eraft.diagnosis.size_problems import Json
from eraft.quoting import counted

_NAMED: Final = 3
"""The max number of queues that get a problem of their own. One more problem sums up the rest."""
_REFUSED: Final = "New jobs are refused"
_MAKE_ROOM: Final = "Add workers or disk space, or delete keys."
_REQUEUE: Final = "Mend the cause, then use `eraft queues requeue`: see docs/runbooks/jobs-dead.md."


def headline(usage: Json, standalone: bool) -> str:
    """Return the worst problem of the queues and databases in a few words, "" if there is none."""
    if usage["restoring"]:
        return f"Database {usage['restoring'][0]} is being restored"
    if usage["push_refusal"]:
        return f"{_REFUSED}: the disks are nearly full"
    if refusals := size_problems.refusals(usage["databases"]):
        return refusals[0].what.rstrip(".")
    neglected = _neglected(usage)
    if not neglected and (dead := _count_dead(usage)):
        return f"{counted(dead, 'job was', 'jobs were', grouped=True)} set aside"
    if not neglected and usage["stopped_scripts"]:
        return "Scripts keep failing"
    if not neglected:
        warnings = size_problems.warnings(usage["databases"])
        return next((it.what.rstrip(".") for it in warnings if it.level is Level.RISK), "")
    first = neglected[0]
    others = len(neglected) - 1
    title = _title(first, standalone)
    if others:
        return f"{title} and {others:,} more need attention"
    return f"{title} has old jobs" if first["stuck_s"] is None else f"{title} is stuck"


def find(usage: Json, standalone: bool) -> Iterator[tuple[Problem, int]]:
    """Yield the problems, the worst first, each with its age in seconds."""
    for database in usage["restoring"]:
        what = f"Database {database} refuses clients: a backup is being restored into it."
        todo = "If `eraft backup restore` has ended, run it again, or run it with --abandon."
        yield Problem(Level.UNSERVED, what, "", todo), 0
    if why := usage["push_refusal"]:
        yield Problem(Level.READ_ONLY, f"{_REFUSED}.", sentence(why), _make_room(usage)), 0
    yield from ((it, 0) for it in size_problems.refusals(usage["databases"]))
    neglected = _neglected(usage)
    for queue in neglected[:_NAMED]:
        yield _problem_of(queue, _title(queue, standalone))
    if (others := len(neglected) - _NAMED) > 0:
        what = counted(others, "more queue needs", "more queues need", grouped=True)
        age_s = max(_problem_of(it, "")[1] for it in neglected[_NAMED:])
        yield Problem(Level.RISK, f"{what} attention.", "", "List them", "eraft queues"), age_s
    yield from _of_dead_jobs(usage, standalone)
    for stopped in usage["stopped_scripts"]:
        name = stopped["name"]
        where = f" in db{stopped['database']}" if standalone else ""
        key = "a key that you may not read" if name is None else f'key "{name}"'
        what = f"Scripts or transactions on {key}{where} keep failing."
        todo = "Their work is not done: see docs/runbooks/script-stopped.md."
        yield Problem(Level.RISK, what, sentence(stopped["reason"]), todo), 0
    for disk in usage["disks"]:
        if disk["full_in_s"] is not None and 0 < disk["full_in_s"] < limits.DISK_FILLS_S:
            left = duration(disk["full_in_s"])
            what = f"The disk of node {disk['node_id']} is full in about {left}."
            why = "The node then refuses new jobs, but workers can still take old ones."
            yield Problem(Level.RISK, what, why, _make_room(usage)), 0
    yield from ((it, 0) for it in size_problems.warnings(usage["databases"]))
    if usage["archive"] is not None:
        yield from _of_archive(usage["archive"])
    if why := usage.get("usage_error"):  # only `eraft status` has to ask for the usage
        what = "No node has told the state of the queues, the disks and the archive."
        yield Problem(Level.RISK, what, sentence(why), "Run this command again."), 0


def _count_dead(usage: Json) -> int:
    reported = sum(it.get("dead", 0) for it in usage["job_queues"])  # earlier releases do not tell
    return int(reported + usage["omitted_dead_jobs"])


def _of_dead_jobs(usage: Json, standalone: bool) -> Iterator[tuple[Problem, int]]:
    queues = sorted(usage["job_queues"], key=lambda it: -it.get("dead", 0))
    named = [it for it in queues[:_NAMED] if it.get("dead")]
    for it in named:
        what = f"{_title(it, standalone)} has {counted(it['dead'], 'dead job', grouped=True)}."
        yield Problem(Level.RISK, what, sentence(it["dead_why"]), _REQUEUE), it["dead_s"] or 0
    if others := _count_dead(usage) - sum(it["dead"] for it in named):
        what = f"Other queues have {counted(others, 'dead job', grouped=True)}."
        yield Problem(Level.RISK, what, "", "List them", "eraft queues"), 0


def _make_room(usage: Json) -> str:
    """Return the advice for a filling disk, which names the largest database that is no cache.

    A usual cause is a database that is used as a cache, but has no size.
    """
    sized = [it for it in usage["databases"] if it["size_bytes"] and not it.get("cache")]
    if not sized:
        return _MAKE_ROOM
    largest = max(sized, key=lambda it: it["size_bytes"])
    number = largest["database"]
    size_mib = -(-largest["size_bytes"] // limits.MIB)
    advice = f"{_MAKE_ROOM} The largest database is db{number}, with about {size_mib:,} MiB."
    if limit := largest.get("limit"):
        return f"{advice} Its quota is {limit['declared_bytes'] // limits.MIB:,} MiB."
    if any(it["database"] == number for it in usage["job_queues"]):
        return f"{advice} A quota in `database-sizes` would stop only its own producers."
    return f"{advice} If it is a cache, add {number}=SIZE:allkeys to the setting `database-sizes`."


def _of_archive(archive: Json) -> Iterator[tuple[Problem, int]]:
    lag_s = archive["lag_s"]
    silent_s = archive["silent_s"]
    gap_ago_s = archive["gap_ago_s"]
    if lag_s >= limits.ARCHIVE_LAG_S:
        why = f"It lacks the writes of the last {duration(lag_s)}."
        # `silent_s` is the time since the node has last heard from the archiver.
        if silent_s is None or silent_s >= limits.ARCHIVE_LAG_S / 2:
            what = "The archive is behind: its archiver is silent."
            todo = "Start `eraft archive run`. If you want no archive: `eraft archive forget`."
        else:
            what = "The archive is behind."
            todo = "Read the archiver's log, and check its store."
        yield Problem(Level.RISK, what, why, todo), 0
    if archive.get("outdated"):  # earlier releases do not tell
        what = "The archiver is older than the cluster."
        why = f"It runs eraft {archive['version']}, and may miss users, functions and settings."
        todo = "Install the new eraft on its machine, and restart it."
        yield Problem(Level.RISK, what, why, todo), 0
    if gap_ago_s is not None and gap_ago_s < limits.ARCHIVE_GAP_SHOWN_S:
        why = f"It has ended {duration(gap_ago_s)} ago. No moment in it can be restored."
        todo = "`eraft archive status URL` shows the gap, and the archiver's log its cause."
        yield Problem(Level.RISK, "The archive has a gap.", why, todo), 0


def _neglected(usage: Json) -> list[Json]:
    return [it for it in usage["job_queues"] if it["stuck_s"] is not None or it["old"]]


def _problem_of(queue: Json, title: str) -> tuple[Problem, int]:
    """Return the problem of a neglected queue, and the age of that problem in seconds."""
    if abandoned := queue.get("abandoned"):  # earlier releases do not tell
        why = f"{counted(abandoned, 'job was', 'jobs were', grouped=True)} taken, and not finished."
        todo = "Start its workers. If they run, see docs/runbooks/queue-stuck.md."
        what = f"{title} has jobs of dead workers."
        return Problem(Level.RISK, what, why, todo), queue["stuck_s"]
    count = queue["waiting"]
    jobs = counted(count, "job waits", "jobs wait", grouped=True) if count else "Jobs are due"
    at_least = "at least " if queue["oldest_predates_history"] else ""
    why = f"{jobs}, the oldest for {at_least}{duration(queue['oldest_s'])}."
    if queue["stuck_s"] is not None:
        todo = "Start its workers, or find out why they take no jobs."
        return Problem(Level.RISK, f"{title} has no worker.", why, todo), queue["stuck_s"]
    what = f"{title} has jobs older than {duration(queue['max_age_s'])}."
    todo = "Add workers, or set another limit with `eraft queues watch`."
    return Problem(Level.RISK, what, why, todo), queue["oldest_s"] - queue["max_age_s"]


def _title(queue: Json, standalone: bool) -> str:
    name = queue["name"]
    if name is not None and len(name) > limits.QUEUE_TITLE_CHARS:
        name = f"{name[: limits.QUEUE_TITLE_CHARS]}..."
    title = "A queue that you may not read" if name is None else f'Queue "{name}"'
    return f"{title} in db{queue['database']}" if standalone else title
