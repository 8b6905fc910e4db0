"""Pages of a queue's jobs, and the search in them, as sequences of ordinary read commands.

Payloads are users' bytes. Only JSON and Celery's base64 are decoded: nothing is unpickled or
decompressed.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from eraft import limits, quoting
from eraft.errors import ProtocolError
from eraft.jobs.declaration import Job, Library, unescaped
from eraft.jobs.reader import or_unknown
from eraft.jobs.sources import Reads, Source

_CURSOR: Final = re.compile(rb"(\d{1,2}):(\d{0,20}(?:-\d{1,20})?)")
_NAME_BYTES: Final = 200
_JSON_DEPTH: Final = 3
"""A string in JSON may be JSON again, so its escapes are decoded up to so many times."""
BY_ID: Final = "by id"
"""Stands for the state of a job that was looked up, and not found in a source."""


class Page(NamedTuple):
    """The result of one step."""

    jobs: list[dict[str, Any]]
    searched: int
    """How many jobs were read."""
    cursor: str | None
    """For the next step, None after the last one."""


class Position(NamedTuple):
    """The place where a step begins."""

    source: int
    within: bytes

    @classmethod
    def parse(cls, cursor: str) -> Position | None:
        """Return the position in a page's cursor, None for an empty one; ProtocolError."""
        if (match := _CURSOR.fullmatch(cursor.encode())) is None and cursor:
            raise ProtocolError("the cursor is not that of an earlier page")
        return match and cls(int(match[1]), match[2])


def step(
    library: Library, sources: Sequence[Source], start: Position | None, wanted: bytes
) -> Reads[Page]:
    """Read the next page of jobs, or of those that contain a text."""
    index, position = start or (0, b"")
    jobs = (yield from _look_up(library, sources[0], wanted)) if wanted and not start else []
    searched = read_bytes = 0
    count = 1  # the sizes of the jobs are not known yet
    while index < len(sources) and not _is_full(len(jobs), searched, read_bytes):
        source = sources[index]
        elements, following = yield from source.fetch(position, count, newest_first=bool(wanted))
        bodies: list[Any] = [None] * len(elements)
        if source.body is not None and elements:
            bodies = yield [source.body(it) for it in elements]
        largest_bytes = 1
        for element, body in zip(elements, bodies, strict=True):
            raw = _raw(element, body)
            read_bytes, largest_bytes = read_bytes + len(raw), max(largest_bytes, len(raw))
            if job := _search(_summary(library, element, body), raw, wanted):
                shown = _shown(job, source.state, source.key, len(raw), wanted)
                jobs.append((yield from source.amend(shown, element)))
        searched += len(elements)
        index, position = (index + 1, b"") if following is None else (index, following)
        if elements:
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
    """Return the job with an id, where jobs have their own keys or fields. It may be finished."""
    if source.body is None:
        return []
    command = source.body(job_id)
    (kind,) = yield [[b"TYPE", command[1]]]  # a text can name any key of the library
    if kind != (b"hash" if command[0] == b"HMGET" else b"string"):
        return []
    (body,) = yield [command]
    job = _summary(library, job_id, body)
    return [_shown(job, BY_ID, command[1], len(_raw(job_id, body)), b"")] if any(body) else []


def _raw(element: bytes, body: list[bytes | None] | None) -> bytes:
    return b" ".join(filter(None, [element, *body])) if body else element


def _summary(library: Library, element: bytes, body: Any) -> Job:
    return or_unknown(library.summary, element, body) or Job(b"", b"", _raw(element, body))


def _search(job: Job, raw: bytes, wanted: bytes) -> Job | None:
    """Return a job if it contains a text. A long job is decoded, so that its cut can show that."""
    word = max(re.findall(rb"\w*", wanted), key=len)
    for part in dict.fromkeys((job.text, job.body, raw)):
        if word not in part and b"\\u00" not in part:
            continue  # no other escape hides a word, and decoding binary data is slow
        text = part
        for _ in range(_JSON_DEPTH):
            if wanted in text or text == (text := unescaped(text)):
                break
        if wanted in text:
            is_cut = part is job.text and len(part) > limits.JOB_SHOWN_BYTES
            return job._replace(text=text) if is_cut else job
    return None


def _shown(job: Job, state: str, key: bytes, size_bytes: int, wanted: bytes) -> dict[str, Any]:
    """Return a job as JSON. A long text is cut so that it has the wanted one."""
    limit, found_at = limits.JOB_SHOWN_BYTES, job.text.find(wanted)
    start = max(found_at - limit // 2, 0) if found_at + len(wanted) > limit else 0
    shown = quoting.printable(job.text[start : start + limit])
    return {
        "id": quoting.printable(job.id[:_NAME_BYTES]),
        "name": quoting.printable(job.name[:_NAME_BYTES]),
        "state": state,
        "key": quoting.escaped(key[: limits.QUEUE_NAME_BYTES]),
        "size_bytes": size_bytes,
        "text": "..." * bool(start) + shown + "..." * (len(job.text) > start + limit),
    }
