"""Pages of a queue's jobs, and the search in them, as sequences of ordinary read commands.

`step` does no I/O. It is a generator that yields commands and is sent their replies (see
`sources.Reads`). The node runs it for the console and for `eraft queues`
(`node/monitoring/queues/job_pages.py`), and `requeueing.py` runs it over a client connection.

Payloads come from users, so only JSON and Celery's base64 are decoded here. No payload is unpickled
or decompressed.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from eraft import limits, quoting
from eraft.errors import ProtocolError
from eraft.jobs.declaration import Job, Library, Stored, unescaped
from eraft.jobs.details import Details
from eraft.jobs.reader import or_unknown
from eraft.jobs.sources import MayFail, OfAnyType, Reads, Source

_CURSOR: Final = re.compile(rb"(\d{1,2}):(\d{0,20}(?:-\d{1,20})?)")
"""A `Position` as text: the index of the source, and a rank, a SCAN cursor or a stream id."""
_NAME_BYTES: Final = 200
"""The max length at which the id and the name of a job are shown."""
_ERROR_BYTES: Final = 1000
"""The max length at which the error of a job is shown."""
_JSON_DEPTH: Final = 3
"""How often a search decodes escapes, at most. A string in JSON may hold JSON again."""
BY_ID: Final = "by id"
"""The state that is shown for a job that was looked up by its id, and not found in a source."""


class Page(NamedTuple):
    """The result of one step."""

    jobs: list[dict[str, Any]]
    searched: int
    """How many jobs were read."""
    cursor: str | None
    """The cursor at which the next step begins, or None after the last step."""


class Position(NamedTuple):
    """The place where a step begins."""

    source: int
    """The index of a source."""
    within: bytes
    """The position in that source, as `Source.fetch` takes it."""

    @classmethod
    def parse(cls, cursor: str) -> Position | None:
        """Return the position in a page's cursor, None for an empty one; ProtocolError."""
        if (match := _CURSOR.fullmatch(cursor.encode())) is None and cursor:
            raise ProtocolError("the cursor is not that of an earlier page")
        return match and cls(int(match[1]), match[2])


def step(
    library: Library,
    sources: Sequence[Source],
    start: Position | None,
    wanted: bytes,
    *,
    with_details: bool = True,
) -> Reads[Page]:
    """Read the next page of jobs. If `wanted` is not empty, return only jobs with that text."""
    index, position = start or (0, b"")
    jobs = (yield from _look_up(library, sources[0], wanted)) if wanted and not start else []
    searched = read_bytes = 0
    count = 1  # the sizes of the jobs are not known yet
    while index < len(sources) and not _is_full(len(jobs), searched, read_bytes):
        source = sources[index]
        elements, following = yield from source.fetch(position, count, newest_first=bool(wanted))
        bodies: list[Any] = [None] * len(elements)
        if source.body is not None and elements:
            # One job whose key another program has replaced must not hide the other jobs.
            bodies = yield OfAnyType(map(source.body, elements))
        largest_bytes = 1
        for element, body in zip(elements, bodies, strict=True):
            raw = _raw(element, body)
            details_bytes = 0
            if job := _search(_summary(library, source, element, body), raw, wanted):
                shown = _shown(job, source.state, source.key, len(raw), wanted)
                if with_details:
                    stored = Stored(source, element, body)
                    details, details_bytes = yield from _details(library, stored)
                    shown |= details
                jobs.append((yield from source.amend(shown, element)))
            read_bytes += len(raw) + details_bytes
            largest_bytes = max(largest_bytes, len(raw) + details_bytes)
        searched += len(elements)
        index, position = (index + 1, b"") if following is None else (index, following)
        if elements:
            # Double the next fetch, as far as the page has room for jobs of this size.
            room = (limits.JOBS_SEARCHED_BYTES - read_bytes) // largest_bytes
            left = limits.JOBS_SHOWN - len(jobs), limits.JOBS_SEARCHED - searched
            count = max(min(2 * count, room, *left), 1)
    return Page(jobs, searched, f"{index}:{position.decode()}" if index < len(sources) else None)


def _is_full(found: int, searched: int, read_bytes: int) -> bool:
    return (
        found >= limits.JOBS_SHOWN
        or searched >= limits.JOBS_SEARCHED
        or read_bytes >= limits.JOBS_SEARCHED_BYTES
    )


def _look_up(library: Library, source: Source, job_id: bytes) -> Reads[list[dict[str, Any]]]:
    """Return the job with an id, if the library stores jobs by id. The job may be finished."""
    if source.body is None:
        return []
    command = source.body(job_id)
    # The user's text may name any key of the library, so check the type first.
    (kind,) = yield [[b"TYPE", command[1]]]
    if kind != (b"hash" if command[0] == b"HMGET" else b"string"):
        return []
    (body,) = yield [command]
    if not any(body):
        return []
    job = _summary(library, source, job_id, body)
    shown = _shown(job, BY_ID, command[1], len(_raw(job_id, body)), b"")
    details, _ = yield from _details(library, Stored(source, job_id, body))
    return [shown | details]


def _details(library: Library, job: Stored) -> Reads[tuple[dict[str, Any], int]]:
    """Return a job's times, attempts and error as JSON, and how many bytes were read for them.

    They may be in keys that the user may not read, or that another node serves. The job is then
    shown without them.
    """
    commands = or_unknown(library.detail_reads, job)
    replies = (yield MayFail(commands)) if commands else []
    details = or_unknown(library.details, job, replies) or Details()
    due_ms = yield from job.source.due_ms(job.element)
    error = None
    if details.error:
        is_cut = len(details.error) > _ERROR_BYTES
        lines = details.error[:_ERROR_BYTES].split(b"\n")
        error = "\n".join(map(quoting.printable, lines)) + ("..." if is_cut else "")
    shown = details._asdict() | {"due_ms": due_ms or details.due_ms, "error": error}
    return shown, _size_of(replies)


def _size_of(reply: object) -> int:
    """Return the size of all strings in a reply."""
    if isinstance(reply, list):
        return sum(map(_size_of, reply))
    return len(reply) if isinstance(reply, bytes) else 0


def _raw(element: bytes, body: list[bytes | None] | None) -> bytes:
    """Return all stored bytes of a job: its element, and the values that `Source.body` has read."""
    return b" ".join(filter(None, [element, *body])) if body else element


def _summary(library: Library, source: Source, element: bytes, body: Any) -> Job:
    """Return a job as its library reads it. If the library cannot, return the stored bytes."""
    if job := or_unknown(library.summary, element, body):
        return job
    if source.body is None:
        return Job(b"", b"", element)
    return Job(element, b"", _raw(b"", body))


def _search(job: Job, raw: bytes, wanted: bytes) -> Job | None:
    """Return the job if it contains the wanted text, and otherwise None.

    The text may be hidden by JSON's escapes. A job that is too long to be shown whole is returned
    with its escapes decoded, so that `_shown` can cut it around the match.
    """
    # JSON rarely escapes letters and digits, so the longest word serves as a quick filter.
    word = max(re.findall(rb"\w*", wanted), key=len)
    for part in dict.fromkeys((job.text, job.body, raw)):
        if word not in part and b"\\u00" not in part:
            # Only a \u00XX escape can hide a word, and decoding binary data is slow.
            continue
        text = part
        for _ in range(_JSON_DEPTH):
            # Stop at a match, or once decoding changes nothing.
            if wanted in text or text == (text := unescaped(text)):
                break
        if wanted in text:
            is_cut = part is job.text and len(part) > limits.JOB_SHOWN_BYTES
            return job._replace(text=text) if is_cut else job
    return None


def _shown(job: Job, state: str, key: bytes, size_bytes: int, wanted: bytes) -> dict[str, Any]:
    """Return a job as JSON. A long text is cut to the part that contains the wanted text."""
    limit = limits.JOB_SHOWN_BYTES
    found_at = job.text.find(wanted)
    start = max(found_at - limit // 2, 0) if found_at + len(wanted) > limit else 0
    shown = quoting.printable(job.text[start : start + limit])
    if start:
        shown = "..." + shown
    if len(job.text) > start + limit:
        shown += "..."
    return {
        "id": quoting.printable(job.id[:_NAME_BYTES]),
        "name": quoting.printable(job.name[:_NAME_BYTES]),
        "state": state,
        "key": quoting.escaped(key[: limits.QUEUE_NAME_BYTES]),
        "size_bytes": size_bytes,
        "text": shown,
    }
