"""A job's times, attempts and error, from the values that each library stores for them."""

import json
import random
import zlib
from base64 import b64encode
from traceback import format_exception
from typing import Any

import pytest

from eraft.jobs import browsing, protobuf
from eraft.jobs.declaration import QueueId
from eraft.jobs.details import Details
from eraft.jobs.libraries import LIBRARIES, layout_of
from eraft.jobs.reader import Command
from eraft.jobs.sources import State
from tests.jobs.payloads import celery, dramatiq, laravel, sidekiq

T_S = 1_800_000_000
T_MS = 1000 * T_S
T_ISO = "2027-01-15T08:00:00"
TRACEBACK = (
    'Traceback (most recent call last):\n  File "a.py", line 1, in f\n    g()\n'
    '  File "a.py", line 2, in g\n    raise ValueError\nValueError: no id\n  given\n'
)
EXCEPTION = "ValueError: no id\n  given"
ASYNQ_MESSAGE = b'\n\x05email\x12\x02{}"\x01q0\x02:\tsmtp down@\x88\x0eX\x80\xa4\xa7\xda\x06'

Keys = dict[str, Any]


def shown(library: str, state: State, element: bytes, keys: Keys) -> dict[str, Any]:
    """Return the details that are known of the only job in a state of the queue `q`.

    `keys` has the other keys, and under "score" the job's score.
    """
    layout = layout_of(QueueId(library, b"", None if library == "sidekiq" else b"q"))
    source = next(it for it in layout.sources if it.state is state)
    reads = browsing.step(LIBRARIES[library], [source], None, b"")
    next(reads)
    replies = [(b"0", [b"field", element]) if source.type == "hash" else [element]]
    try:
        while True:
            replies = [_reply(it, keys) for it in reads.send(replies)]
    except StopIteration as end:
        (job,) = end.value.jobs
    return {name: job[name] for name in Details._fields if job[name] is not None}


def _reply(command: Command, keys: Keys) -> Any:
    name, key, *fields = command
    value = keys.get(key.decode())
    if name == b"HMGET":
        return [value.get(it.decode()) for it in fields]
    if name in (b"LRANGE", b"ZRANGE", b"ZREVRANGE"):
        return []
    return {b"ZSCORE": keys.get("score"), b"MGET": [value]}.get(name, value)


def rq_keys(traceback: str) -> Keys:
    times = ("created_at", "enqueued_at", "started_at", "ended_at")
    job = {name: f"{T_ISO}.00{n}000Z".encode() for n, name in enumerate(times)}
    result = [b"type", b"2", b"exc_string", b64encode(zlib.compress(traceback.encode()))]
    return {
        "job:7": job | {"description": b"f()", "retries_left": b"0"},
        "results:7": [[b"1-0", result]],
    }


RQ_TIMES = {
    "created_ms": T_MS,
    "enqueued_ms": T_MS + 1,
    "started_ms": T_MS + 2,
    "ended_ms": T_MS + 3,
}
BULL_JOB = {"timestamp": b"1000", "processedOn": b"2000", "finishedOn": b"3000"}
BULL_TIMES = {"created_ms": 1000, "started_ms": 2000, "ended_ms": 3000}
CASES = {
    "celery": (
        State.WAITING,
        celery(eta="2027-01-15T09:00:00+01:00", retries=2),
        {},
        {"due_ms": T_MS, "attempts": 2},
    ),
    "rq": (
        State.FAILED,
        b"7",
        rq_keys(TRACEBACK),
        RQ_TIMES | {"retries_left": 0, "error": EXCEPTION},
    ),
    "sidekiq": (
        State.SCHEDULED,
        sidekiq(
            created_at=1.5,
            enqueued_at=T_MS,
            failed_at=3,
            retried_at=4,
            retry_count=1,
            error_class="IOError",
            error_message="closed",
        ),
        {"score": b"5.25"},
        {"created_ms": 1500, "enqueued_ms": T_MS, "ended_ms": 4000, "due_ms": 5250}
        | {"attempts": 2, "error": "IOError: closed"},
    ),
    "bullmq": (
        State.SCHEDULED,
        b"7",
        {
            "q:7": BULL_JOB | {"atm": b"3", "failedReason": b"\x1b[2J"},
            "score": b"%d" % (T_MS << 12),
        },
        BULL_TIMES | {"due_ms": T_MS, "attempts": 3, "error": r"\x1b[2J"},
    ),
    "bull": (
        State.FAILED,
        b"7",
        {"q:7": BULL_JOB | {"attemptsMade": b"2", "failedReason": b"x" * 5000}},
        BULL_TIMES | {"attempts": 2, "error": "x" * 1000 + "..."},
    ),
    "laravel": (
        State.WAITING,
        json.dumps(json.loads(laravel()) | {"attempts": 1, "createdAt": T_S}).encode(),
        {},
        {"created_ms": T_MS, "attempts": 1},
    ),
    "asynq": (
        State.FAILED,
        b"7",
        {"asynq:{q}:t:7": {"msg": ASYNQ_MESSAGE, "state": b"archived"}},
        {"ended_ms": T_MS, "attempts": 3, "error": "smtp down"},
    ),
    "dramatiq": (
        State.FAILED,
        b"7",
        {"q.XQ.msgs": {"7": dramatiq(retries=1, traceback=TRACEBACK, eta=6000)}, "score": b"7000"},
        {"created_ms": 5000, "due_ms": 6000, "ended_ms": 7000, "attempts": 2, "error": EXCEPTION},
    ),
    "huey": (
        State.FAILED,
        b"7",
        {
            "huey.lease_items.q": {"7": b'{"__huey__": "message", "value": {"retries": 3}}'},
            "score": b"%d" % (T_MS * 1000),
        },
        {"ended_ms": T_MS, "retries_left": 3},
    ),
    "arq": (
        State.WAITING,
        b"7",
        {"arq:job:7": b"pickled", "arq:retry:7": b"2", "score": b"%d" % T_MS},
        {"due_ms": T_MS, "attempts": 2},
    ),
}


@pytest.mark.parametrize("library", CASES)
def test_a_job_has_the_details_that_its_library_stores(library: str) -> None:
    state, element, keys, expected = CASES[library]
    assert shown(library, state, element, keys) == expected


@pytest.mark.parametrize("eta", ["2027-01-15T13:30:00+05:30", "2027-01-15T04:30:00-03:30"])
def test_the_zone_of_a_time_counts_with_its_sign_and_its_minutes(eta: str) -> None:
    assert shown("celery", State.WAITING, celery(eta=eta), {})["due_ms"] == T_MS


@pytest.mark.parametrize(
    "eta", ["2027-01-99T13:30:00", "2027-01-15T99:30:00", "2027-01-15T13:30:00+05:99"]
)
def test_a_time_that_no_clock_shows_is_left_out(eta: str) -> None:
    assert "due_ms" not in shown("celery", State.WAITING, celery(eta=eta), {})


@pytest.mark.parametrize("value", ["soon", -1, 1e300, float("nan"), [1], {}])
def test_a_value_that_makes_no_sense_hides_no_other_detail(value: object) -> None:
    job = dramatiq(eta=value, retries=value, requeue_timestamp=value)
    assert shown("dramatiq", State.SCHEDULED, job, {}) == {"created_ms": 5000}


def test_a_job_that_cannot_be_parsed_is_shown_without_details() -> None:
    assert shown("laravel", State.WAITING, b"\xff{", {}) == {}


def test_a_huge_traceback_of_rq_is_not_decompressed() -> None:
    keys = rq_keys(TRACEBACK + "x" * 100_000)
    assert "too long" in shown("rq", State.FAILED, b"7", keys)["error"]


def test_a_traceback_of_rq_that_is_huge_only_when_stored_is_too_long() -> None:
    noise = b64encode(random.Random(1).randbytes(48_750)).decode()
    keys = rq_keys(TRACEBACK + noise)
    assert "too long" in shown("rq", State.FAILED, b"7", keys)["error"]


@pytest.mark.parametrize("stored", [b"!!!", b64encode(zlib.compress(TRACEBACK.encode())[:20])])
def test_a_damaged_traceback_of_rq_leaves_the_error_unknown(stored: bytes) -> None:
    keys = rq_keys(TRACEBACK) | {"results:7": [[b"1-0", [b"exc_string", stored]]]}
    assert shown("rq", State.FAILED, b"7", keys) == RQ_TIMES | {"retries_left": 0}


@pytest.mark.parametrize("is_chained", [False, True])
@pytest.mark.parametrize(
    ("error", "start"),
    [
        (RuntimeError(f"it has failed:\n{TRACEBACK}"), "RuntimeError: it has failed:\nTraceback"),
        (ExceptionGroup("many", [KeyError(1)]), "ExceptionGroup: many"),
    ],
)
def test_the_error_is_the_exception_that_the_job_has_raised(error, start, is_chained) -> None:
    with pytest.raises(type(error)) as raised:
        raise error from (OSError("earlier") if is_chained else None)
    keys = rq_keys("".join(format_exception(raised.value)))
    assert shown("rq", State.FAILED, b"7", keys)["error"].startswith(start)


@pytest.mark.parametrize("message", [b"\x08", b"\x08" + b"\xff" * 20, b"\x0d\x00\x00\x00\x00"])
def test_a_malformed_message_of_asynq_is_refused(message: bytes) -> None:
    with pytest.raises(ValueError, match=r"no end|wire type"):
        protobuf.fields(message)
