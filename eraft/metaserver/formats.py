"""Row formats of metaserver entries, by the release that logged the entry.

Replicas compare digests of all rows, and after a crash or an absence a replica may apply entries
that an older release has logged. So an entry must always produce the same rows, whichever release
applies it. In particular, fields that were added later must not appear in these rows.

`MetaStateMachine` calls `of` for each request, and encodes the rows with the `Format` that it gets.
There are two formats. `FIRST` is that of the first release, whose requests have no `time_ms`, and
which had neither bucket moves nor TLS. All later releases use `CURRENT`.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from eraft.metaserver import operations
from eraft.metaserver.membership import Reply
from eraft.metaserver.operation_kinds import Operation
from eraft.metaserver.operations import Forget, Join, Open, Register, Replicas, Request, Settle
from eraft.metaserver.parts import TableFields


class Format(NamedTuple):
    """The encoders with which an entry writes its rows."""

    table: Callable[[TableFields], bytes]
    """Returns the row of a version of the table, or of a difference between two."""
    request: Callable[[Operation], bytes]
    """Encodes an operation. `RequestLog` stores the digest of these bytes with the cached reply."""
    reply: Callable[[Reply], Reply]
    """Returns the reply that is cached."""


def of(request: Request) -> Format:
    """Return the format of the release that logged a request."""
    first = not request.time_ms and isinstance(request.operation, _FIRST_OPERATIONS)
    return FIRST if first else CURRENT


def _first_reply(reply: Reply) -> Reply:
    """Return a reply as the first release has worded it. Only the note of a JOIN differs."""
    if isinstance(reply, str) or "note" not in reply:
        return reply
    note = f"the cluster is open: group {reply['gid']} stays empty until buckets move"
    return {**reply, "note": note}


_FIRST_OPERATIONS = (Register, Join, Open, Replicas, Settle, Forget)
FIRST: Final = Format(
    lambda it: it.to_json(version=0),
    # The request id is left empty, because the digest is only to identify the operation.
    lambda it: operations.encode("", it, version=0),
    _first_reply,
)
CURRENT: Final = Format(TableFields.to_json, lambda it: operations.encode("", it), lambda it: it)
