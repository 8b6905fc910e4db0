"""The recorder of one connection's random pipelines: from requests and replies to histories.

The checker of the histories finds a broken order, a missed change of a watched key, and an expired
key that comes back. The recorder itself checks the replies that only depend on the connection.
"""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from typing import Final, Protocol

from eraft.shardkv.rdb import dump_format
from tests.linear.checker import Operation
from tests.sim.check_state import Violation
from tests.sim.clients import NOT_EXECUTED, TOO_EARLY
from tests.sim.commands import Refusal, Reply, parse
from tests.sim.conversation import encoded
from tests.sim.random_pipelines import Request

_NO_USERS: Final = (b"LOADING", TOO_EARLY)
"""A node that does not know the users yet refuses even MULTI and UNWATCH."""
_NO_FUNCTION: Final = b"ERR Function not found"
_UNKNOWN: Final = b"TIMEOUT outcome unknown"


class KeyHistories(Protocol):
    """The histories of all keys, and their clock."""

    def now(self) -> float:
        """Return the present moment."""

    def touched(self, key: bytes) -> list[list[Operation]]:
        """Return the histories that get an operation on the key; an empty key stands for all."""

    def expiry_window(self, called: float, lifetime_ms: int) -> tuple[float, float]:
        """Return the earliest and the latest moment at which a key that is set at once expires."""


class PipelineRecorder:
    """One connection without its socket. Operations without a reply stay of unknown outcome."""

    def __init__(self, histories: KeyHistories, connection: int) -> None:
        """`connection` is a number that no other connection in the histories has."""
        self.pending: deque[tuple[Request, list[Operation]]] = deque()
        """The unanswered requests, each with its operations in the histories."""
        self.broken = False
        """Whether the state of the connection is unknown, so that it has to be closed."""
        self.redirection = b""
        """The address in the last MOVED."""
        self._histories = histories
        self._connection = connection
        self._position = 0
        self._unparsed = b""
        self._replies = 0
        """The number of replies so far to the commands of the first pending request."""
        self._watches: dict[bytes, Operation] = {}
        """By watched key: its first WATCH."""
        self._watch_sent = False
        """Whether there was a WATCH, even a refused one, since the last end of all watches."""

    def send(self, requests: list[Request]) -> bytes:
        """Record that requests are sent now. Return their bytes."""
        called = self._histories.now()
        for request in requests:
            operations = self._operations_of(request, called)
            if operations:
                for history in self._histories.touched(request.key):
                    history += operations
            self.pending.append((request, operations))
        return b"".join(encoded(*words) for request in requests for words in request.commands)

    def _operations_of(self, request: Request, called: float) -> list[Operation]:
        """Give the operation its place in the connection. Return what the histories get for it."""
        operation = request.operation
        if operation is None:
            return []
        self._position += 1
        operation.called = called
        operation.connection, operation.position = self._connection, self._position
        if request.ttl_ms:
            operation.lapses = self._histories.expiry_window(called, request.ttl_ms)
        if operation.name == "FLUSHSOME":  # a key may move on to another group that the node leads
            return [operation, replace(operation)]
        return [] if operation.name == "WATCH" else [operation]

    def receive(self, data: bytes) -> list[tuple[Request, Reply]]:
        """Record replies. Return the requests that are answered now, each with its reply."""
        data, offset = self._unparsed + data, 0
        moment = self._histories.now()
        answered = []
        while not self.broken and (found := parse(data, offset)) is not None:
            reply, offset = found
            if not self.pending:
                raise Violation(f"answers: {reply!r} comes without a request")
            self._replies += 1
            request, operations = self.pending[0]
            if _refused(reply, b"MOVED"):
                self.redirection = reply.split()[2]
            if _refused(reply, *_NO_USERS):
                self.broken = True
            elif self._replies < len(request.commands):
                self._check_queued(request, reply)
            else:
                self.pending.popleft()
                self._replies = 0
                self._record(request, operations, reply, moment)
                answered.append((request, reply))
        self._unparsed = data[offset:]
        return answered

    def _check_queued(self, request: Request, reply: Reply) -> None:
        """Check a reply before the end of a transaction. A token is refused behind a WATCH."""
        allowed = (*NOT_EXECUTED, b"ERR") if request.token and self._watch_sent else NOT_EXECUTED
        if isinstance(reply, Refusal) and not reply.startswith(allowed):
            raise _unexpected(request, reply)

    def _record(
        self, request: Request, operations: list[Operation], reply: Reply, moment: float
    ) -> None:
        operation = request.operation
        if operation is None:
            if isinstance(reply, Refusal) and request.commands[-1][0] != b"EXEC":
                raise _unexpected(request, reply)
        elif _refused(reply, _UNKNOWN):
            for unknown in operations:
                unknown.connection = 0  # later requests no longer wait for it
        elif self._is_executed(request, reply):
            self._record_result(request, operation, reply)
            for executed in (operation, *operations[1:]):
                executed.returned = moment
            if operation.lapses is not None:
                earliest, latest = operation.lapses
                operation.lapses = (earliest, latest + moment - operation.called)
        else:
            removed = {*map(id, operations)}
            for history in self._histories.touched(request.key):
                history[:] = [other for other in history if id(other) not in removed]
        if request.unwatches:
            self._watches.clear()
            self._watch_sent = False
        elif operation is not None and operation.name == "WATCH":
            self._watch_sent = True

    def _is_executed(self, request: Request, reply: Reply) -> bool:
        """Return whether a request was executed. Violation if it may not have this reply."""
        if _refused(reply, *NOT_EXECUTED):
            return False
        if request.transaction:
            if self._is_stopped_by_watch(request, reply):
                return False
            reply = reply[-1] if isinstance(reply, list) else reply
        if _refused(reply, _NO_FUNCTION):
            _check_version(request, 0)
            return False
        if isinstance(reply, Refusal):
            raise _unexpected(request, reply)
        return True

    def _is_stopped_by_watch(self, request: Request, reply: Reply) -> bool:
        """Return whether the reply to EXEC says so. A watch may stop any transaction."""
        if _refused(reply, b"CROSSSLOT") and self._watches.keys() - {request.key}:
            return True
        if request.token and self._watches:
            raise Violation(f"watch with a token: {request} is answered {reply!r}")
        if reply is None and not self._watch_sent:
            raise Violation(f"unwatch: no key is watched, but {request} is answered null")
        return reply is None

    def _record_result(self, request: Request, operation: Operation, reply: Reply) -> None:
        if operation.name == "WATCH":
            self._watches.setdefault(request.key, operation)
        if request.transaction:
            operation.watch = self._watches.get(request.key)
            reply = reply[-1]
        if request.caller == "FCALL":
            version, reply = reply
            _check_version(request, version)
        if request.dumps and reply is not None:
            reply = dump_format.load(reply)
        operation.result = reply


def _refused(reply: Reply, *errors: bytes) -> bool:
    return isinstance(reply, Refusal) and reply.startswith(errors)


def _unexpected(request: Request, reply: Reply) -> Violation:
    return Violation(f"answers: {request} is answered {reply!r}")


def _check_version(request: Request, version: int) -> None:
    if version < request.min_version:
        raise Violation(f"functions: version {version} of the library runs for {request}")
