"""Requests for the jobs of a queue, from the console and from `eraft queues`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from eraft import limits
from eraft._impl import resp
from eraft.diagnosis.job_records import Jobs
from eraft.errors import ProtocolError
from eraft.jobs import browsing
from eraft.jobs.libraries import LIBRARIES, shared_by
from eraft.jobs.sources import Reads, State
from eraft.node.auth.authenticator import NO_AUTH, Account, Ends
from eraft.node.monitoring.queues import view
from eraft.node.monitoring.queues.local_client import LocalClient
from eraft.node.node import Node

FIELDS = ("database", "library", "queue", "state", "text", "cursor")
"""Those of a request. The first three name a queue as the list of queues does."""
_ADVICE = {
    b"NOPERM": ": to see jobs, a user needs `+select +@read` and the keys of the queue",
    b"WRONGTYPE": ": another program has replaced a key of the queue, so ask for each state alone",
}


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
        reads = _page(node.router.standalone, view.merged(reports), request, account)
    except ProtocolError as error:
        answer({"error": str(error)})
        return

    def on_done(result: Any) -> None:
        if type(result) is resp.ReplyError:
            advice = _ADVICE.get(result.partition(b" ")[0], "")
            answer({"error": result.decode(errors="replace") + advice})
        else:
            answer({"ok": result})

    LocalClient(node, account, ends, reads, on_done)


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
    states = [State(state)] if state else list(State) if wanted else [row.layout.sources[0].state]
    sources = [it for each in searched for it in each.layout.sources if it.state in states]
    if not sources:
        raise ProtocolError(f"the {state} jobs of this queue cannot be listed")
    # Where both rows have a figure, the shared one includes that of the queue.
    total = sum(max(getattr(each.record.figures, it) or 0 for each in searched) for it in states)
    position = browsing.Position.parse(cursor)
    selected = row.record.database if standalone else 0
    is_partial = bool(wanted) and shared_by(row.id) is not None and len(searched) == 1
    reads = browsing.step(LIBRARIES[row.id.library], sources, position, wanted)
    omits_active = State.ACTIVE in states and not LIBRARIES[row.id.library].lists_active
    coverage = {"total": total, "is_partial": is_partial, "omits_active": omits_active}
    return _in_database(selected, reads, coverage)


def _in_database(
    database: int, reads: Reads[browsing.Page], more: dict[str, Any]
) -> Reads[dict[str, Any]]:
    if database:
        yield [[b"SELECT", b"%d" % database]]
    return (yield from reads)._asdict() | more
