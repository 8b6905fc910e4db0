"""The state machine of replicated objects, which runs their methods.

Each member's replica applies the entries of `entries.py` with an `ObjectMachine`. The `Client` also
calls `ObjectMachine.run` directly, for reads and for dry runs of waiting calls.

An exception of a method is an ordinary outcome, because all members get the same one. Two failures
may differ between members: a method that this program lacks, and a lack of memory. These raise
`CannotApply`, which suspends the replica until the process restarts.

A member sends its calls in numbered batches, under a *session* that it has opened. A *guard* is a
read call that runs before the call itself, and can refuse it by raising. The *watchers* are this
member's calls that wait for a change of some rows.
"""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import Iterable, Mapping
from contextvars import Context
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

from eraft import limits
from eraft.errors import StorageError
from eraft.node.replica.isolation import CannotApply
from eraft.node.shards.stamped_replica import StampedMachines
from eraft.objects.entries import FORMAT, TICK, Call, Entry
from eraft.objects.outcomes import Outcome, Waiting
from eraft.objects.replicated import Method, Replicated
from eraft.objects.stored_sessions import StoredSessions
from eraft.objects.transaction import Changes, Transaction, Wait
from eraft.objects.watchers import Watchers
from eraft.storage.hosted_rows import ReplicaRows
from eraft.storage.rows import prefix_end


class Run(NamedTuple):
    """One run of a call, whose changes are not stored yet."""

    outcome: Outcome
    transaction: Transaction
    changes: Changes | None = None
    until: float | None = None
    """The time at which a waiting call runs again even without a change, None for never."""


class ObjectMachine:
    """Applies the entries of `entries.py` to the rows of one replica."""

    def __init__(
        self, rows: ReplicaRows, classes: Mapping[str, type[Replicated]], watchers: Watchers
    ) -> None:
        self.clock_ms = 0
        """The group's time: the highest stamp of the entries. The replica sets it."""
        self._rows = rows
        self._classes = classes
        self._watchers = watchers
        self._sessions = StoredSessions(rows)

    def apply(
        self, rows: Any, index: int, term: int, payload: bytes, replies: list[Any] | None
    ) -> None:
        """Reply with the outcomes of a batch, or with None if its session has expired."""
        entry = Entry.decode(payload)
        if entry is None:
            raise CannotApply(f"its format is not {FORMAT}")
        try:
            outcomes = self._apply(entry)
            self._sessions.expire(self.clock_ms)
        except MemoryError:
            raise CannotApply("a method has run out of memory") from None
        if replies is not None:
            replies.append(outcomes)

    def _apply(self, entry: Entry) -> list[Outcome] | None:
        """Return the outcomes of an entry's calls, or None if the entry has no effect.

        That is so if its session has expired, or has gone on to a later batch. An entry without
        calls opens a session.
        """
        outcomes: list[Outcome] = []
        if entry.calls is not None:
            last = self._sessions.last_sequence(entry.session)
            if last is None or entry.sequence < last:
                return None
            if entry.sequence == last:  # The member has repeated its last batch.
                return self._sessions.outcomes(entry.session)
            outcomes = self._execute(entry.calls)
        self._sessions.store(entry.session, entry.sequence, outcomes, self.clock_ms)
        return outcomes

    def _execute(self, requests: list[bytes]) -> list[Outcome]:
        """Execute calls until their results reach a size limit. The member sends the rest again."""
        outcomes = []
        size_bytes = 0
        for request in requests:
            run = self.run(request)
            if run.changes is not None:
                self._store(run.changes)
            self._rows.add_work(limits.OBJECT_CALL_WORK_BYTES)
            outcomes.append(run.outcome)
            size_bytes += run.outcome.value_bytes
            if size_bytes >= limits.OBJECT_BATCH_RESULTS_BYTES:
                break
        return outcomes

    def _store(self, changes: Changes) -> None:
        # The writes are sorted, because the digest covers their order. Unsorted, that order would
        # depend on the order in which the method has read its keys.
        for prefix in sorted(changes.cleared):
            self._rows.delete_range(prefix, prefix_end(prefix))
            self._watchers.wake_all()
        for row_key, row in sorted(changes.rows.items()):
            if row is None:
                self._rows.delete(row_key)
            else:
                self._rows.put(row_key, row)
        if self._watchers:
            self._watchers.wake(chain(changes.rows, changes.objects))

    def run(self, request: bytes) -> Run:
        """Run a call on the present rows and time, without changing them."""
        with Transaction(self._rows, self.clock_ms) as transaction:
            try:
                # Context variables, such as the precision of `decimal`, differ between members.
                return Context().run(self._run, request, transaction)
            except Wait as wait:
                outcome = Outcome.of_wait(Waiting(wait.timeout_s, wait.guard_index))
                return Run(outcome, transaction, until=wait.until)
            except (CannotApply, MemoryError, StorageError):
                raise
            except Exception as error:
                return Run(Outcome.of_error(error), transaction)
            except (CancelledError, GeneratorExit) as error:
                # The caller would take these for its own cancellation. Any other BaseException is
                # not caught: it may come from a signal handler, and thus on this member only.
                failure = RuntimeError(f"the method has raised {type(error).__name__}")
                failure.__cause__ = error
                return Run(Outcome.of_error(failure), transaction)

    def _run(self, request: bytes, transaction: Transaction) -> Run:
        # The empty call only serves to bring the group's time forward.
        if request == TICK:
            return Run(Outcome.of_value(None), transaction)
        call = Call.decode(request)
        for index, guard in enumerate(map(Call.decode, call.guards)):
            try:
                transaction.read(partial(self._invoke, guard, self._method(guard), transaction))
            except Wait as wait:
                wait.guard_index = index
                raise
        method = self._method(call)
        transaction.is_read_only = not method.writes
        outcome = Outcome.of_value(self._invoke(call, method, transaction))
        if not method.writes:
            return Run(outcome, transaction)
        if outcome.value_bytes > limits.OBJECT_RESULT_BYTES:
            limit = f"the limit is {limits.OBJECT_RESULT_BYTES}"
            raise ValueError(f"a result of {outcome.value_bytes} bytes: {limit}")
        return Run(outcome, transaction, transaction.changes())

    def _method(self, call: Call) -> Method[..., Any]:
        """Return the method of a call; CannotApply if only the caller's program has it."""
        cure = "start this member with the program that has it"
        cls = self._classes.get(call.class_name)
        method = None if cls is None else cls._methods.get(call.method)
        if method is None:
            raise CannotApply(f"the method {call.class_name}.{call.method} is unknown: {cure}")
        try:
            method.check_arguments(len(call.args), *call.kwargs)
        except TypeError as error:
            raise CannotApply(f"it calls another version of a method, {error}: {cure}") from None
        return method

    def _invoke(self, call: Call, method: Method[..., Any], transaction: Transaction) -> Any:
        target = self._classes[call.class_name]._within(transaction, call.object_name)
        return method.function(target, *call.args, **call.kwargs)


class ObjectMachines(StampedMachines):
    """The factory of a member's state machines.

    A snapshot replaces the state machine, so the classes and the watchers are kept here.
    """

    def __init__(self, classes: Iterable[type[Replicated]]) -> None:
        self.classes = _by_name(classes)
        self.watchers = Watchers()

    def __call__(self, gid: int, rows: ReplicaRows) -> ObjectMachine:
        return ObjectMachine(rows, self.classes, self.watchers)

    @property
    def has_waiters(self) -> bool:
        """Whether a call waits for a change, so that a follower must apply entries at once."""
        return bool(self.watchers)

    def on_closed(self) -> None:
        """Called when the state machine is replaced or ends. Any row may have changed then."""
        self.watchers.wake_all()


def _by_name(classes: Iterable[type[Replicated]]) -> dict[str, type[Replicated]]:
    found: dict[str, type[Replicated]] = {}
    for cls in classes:
        if not (isinstance(cls, type) and issubclass(cls, Replicated)) or cls is Replicated:
            raise TypeError(f"`classes` takes subclasses of Replicated, not {cls!r}")
        if found.setdefault(cls._class_name, cls) is not cls:
            raise ValueError(
                f"two classes have the name {cls._class_name!r}: give one of them another,"
                ' as in `class Jobs(Replicated, name="billing.Jobs")`'
            )
    return found
