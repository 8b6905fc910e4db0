"""Patience: each deadline of a client's commands passes `Session.patience_s` later.

Waiters keep their usual deadlines, from which latencies are measured. Each check of a deadline
postpones it first. Operators and other nodes have no session, and so no patience. A node also
dismisses a client only once its fault has lasted for the patience of that client.

- The patience counts from the arrival of a command, so the commands of a pipeline share it.
- A connection that tracks keys, or gets their invalidations, has none. Invalidations queue behind a
  reply that waits, so the cache would be stale meanwhile.
- A connection that sends idempotency tokens has at most limits.TOKEN_PATIENCE_S. A repeated request
  must not wait until its token has expired.
- A node that stops has none: its clients are better off at another one.
"""

from eraft.node.session.reply_queue import session_of


def postponed(waiter: object, time_s: float) -> float:
    """Return a time of a waiter, postponed by the patience of its client."""
    session = session_of(waiter)
    return time_s if session is None else session.postponed(time_s)
