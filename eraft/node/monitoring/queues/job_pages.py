"""Requests for the jobs of a queue, from the console and from `eraft queues`.

The HTTP port (`/jobs.json`) and the admin port (JOBS) call `ask` for each page. It finds the queue
in the nodes' reports, chooses the keys to read, and runs `eraft.jobs.browsing.step` on a
`LocalClient`. So the reads have the permissions of the user who asks.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from eraft import limits, quoting
from eraft.diagnosis.job_records import Jobs
from eraft.errors import ProtocolError
from eraft.jobs import browsing, dead_jobs
from eraft.jobs.libraries import LIBRARIES, shared_by
from eraft.jobs.sources import Reads, Source, State
from eraft.node.auth.authenticator import NO_AUTH, Account, Ends
from eraft.node.monitoring.queues import view
from eraft.node.monitoring.queues.local_client import Failure, LocalClient
from eraft.node.node import Node
from eraft.shardkv.command_table import validation

FIELDS = ("database", "library", "queue", "state", "text", "cursor")
"""The fields of a request. The first three name a queue, as the list of queues shows it."""


def ask(
    node: Node,
    reports: Mapping[int, Jobs],
    request: Mapping[str, bytes],
    account: Account | None,
    ends: Ends,
    answer: Callable[[dict[str, Any]], None],
) -> None:
    """Call `answer` with {"ok": page} or {"error": text}, now or in a later turn."""
    if account is None:
        answer({"error": NO_AUTH.decode()})
        return
    try:
        standalone = node.router.standalone
        # `_page` is no generator, so it raises its errors here and not during the reads.
        reads = _page(standalone, view.with_dead_jobs(reports, standalone), request, account)
    except ProtocolError as error:
        answer({"error": str(error)})
        return

    def on_done(result: Any) -> None:
        if type(result) is Failure:
            answer({"error": result.error.decode(errors="replace") + _advice(result)})
        else:
            answer({"ok": result})

    LocalClient(node, account, ends, reads, on_done)


def _advice(failure: Failure) -> str:
    """Return the text that follows an error reply, to explain its cause."""
    if failure.error.startswith(b"NOPERM"):
        return ": to see jobs, a user needs `+select +@read` and the keys of the queue"
    if failure.error.startswith(b"WRONGTYPE") and failure.command is not None:
        key, *_ = validation.keys_of(validation.lookup(failure.command), failure.command)
        return f": another program has replaced the queue's key {quoting.shown(key)}"
    return ""


def _page(
    standalone: bool, rows: Sequence[view.Row], request: Mapping[str, bytes], account: Account
) -> Reads[dict[str, Any]]:
    """Return the reads for a request; ProtocolError says what is wrong with it."""
    database, library, name, state, _, cursor = (
        request.get(it, b"").decode(errors="replace") for it in FIELDS
    )
    wanted = request.get("text", b"")
    if len(wanted) > limits.JOB_SEARCH_TEXT_BYTES:
        raise ProtocolError(f"the text has more than {limits.JOB_SEARCH_TEXT_BYTES} bytes")
    if state not in ("", *State):
        raise ProtocolError(f"the state must be one of {', '.join(State)}")
    visible = [
        it
        for it in rows
        if (str(it.record.database), it.id.library) == (database, library)
        and view.may_read(account.permissions, it.layout.key)
    ]
    row = next((it for it in visible if view.text_of(it.layout.name) == name), None)
    if row is None:
        raise ProtocolError("no such queue is known, or you may not read its key")
    # A job that runs, or waits for its retry, may be in the keys that all queues share.
    searched = [row, *(it for it in visible if it.id == shared_by(row.id) and (wanted or state))]
    if state:
        states = [State(state)]
    elif wanted:
        states = list(State)
    else:
        states = [row.layout.sources[0].state]
    # The shared keys may have the jobs of other queues too, so a queue's own keys come first.
    holders = {it: next((of for of in searched if _sources(of, it)), row) for it in states}
    sources = [source for it, holder in holders.items() for source in _sources(holder, it)]
    total = sum(_count(holder, it) for it, holder in holders.items())
    if state == State.DEAD or (wanted and not state and row.dead):
        sources += dead_jobs.sources_of(row.layout, standalone=standalone)
    if not sources:
        raise ProtocolError(f"the {state} jobs of this queue cannot be listed")
    # A search is partial if the library has shared keys, but this user sees no row for them.
    is_partial = bool(wanted) and shared_by(row.id) is not None and len(searched) == 1
    omits_active = State.ACTIVE in states and not _lists_active(row)
    omits_dead = False
    if not state:
        # A user with only the library's rights may not read eraft's own keys. Skip those keys, so
        # that the search does not fail.
        denied = {it.state for it in sources if not _may_read_eraft_keys(account, it)}
        sources = [it for it in sources if it.state not in denied]
        omits_active = omits_active or State.ACTIVE in denied
        omits_dead = State.DEAD in denied
    reads = browsing.step(
        LIBRARIES[row.id.library], sources, browsing.Position.parse(cursor), wanted
    )
    coverage = {
        "total": total,
        "is_partial": is_partial,
        "omits_active": omits_active,
        "omits_dead": omits_dead,
    }
    return _in_database(row.record.database if standalone else 0, reads, coverage)


def _sources(row: view.Row, state: State) -> list[Source]:
    return [it for it in row.layout.sources if it.state is state]


def _count(row: view.Row, state: State) -> int:
    return row.dead if state is State.DEAD else getattr(row.record.figures, state) or 0


def _lists_active(row: view.Row) -> bool:
    """Return whether a search meets all jobs in progress. That can depend on the workers' setup."""
    if LIBRARIES[row.id.library].lists_active:
        return True
    are_stored = bool(_sources(row, State.ACTIVE)) and row.record.figures.active is not None
    return are_stored and not row.record.unprotected_workers


def _may_read_eraft_keys(account: Account, source: Source) -> bool:
    """Return whether a user may read those keys of a source that eraft has added to a queue."""
    return all(view.may_read(account.permissions, it) for it in source.eraft_keys)


def _in_database(
    database: int, reads: Reads[browsing.Page], more: dict[str, Any]
) -> Reads[dict[str, Any]]:
    """Select a database, read a page there, and return it as JSON with the fields of `more`."""
    if database:
        yield [[b"SELECT", b"%d" % database]]
    return (yield from reads)._asdict() | more
