"""One connection to the admin port, which serves operators and eraft's tools.

Commands arrive in RESP, and most replies are one bulk string of JSON. The shell
(`net/clients/admin_connection.py`) makes an `AdminClient` for each connection and passes it the
received bytes. The client executes one command at a time, and at most one in a turn, so that it
cannot crowd out the node's other work.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import orjson

from eraft import limits
from eraft._impl import resp
from eraft.databases import DATABASES
from eraft.errors import ProtocolError
from eraft.metaserver import operations
from eraft.metaserver.operations import SetUser, Upgrade
from eraft.metaserver.users import check_blanks
from eraft.node.admin.archive_commands import Archiving
from eraft.node.admin.copy_command import Copying
from eraft.node.admin.recover_command import recover
from eraft.node.admin.tickets_command import count_tickets
from eraft.node.auth.authenticator import BEHIND, NOT_READY, Account
from eraft.node.commands.acl import WRONG_PASSWORD
from eraft.node.monitoring import node_status
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.monitoring.queues import job_pages
from eraft.node.node import Node
from eraft.node.replica.proposals import NEVER
from eraft.node.session.reply_queue import PendingReply, ReplyQueue, do_nothing
from eraft.node.turn import Job
from eraft.shardkv.permissions import check_command_rules
from eraft.types import BUCKETS

COMMANDS = (
    "STATUS, META, COPY, BACKED-UP, LOG, BASE, ARCHIVER, ARCHIVED, COMPACT, JOBS, TICKETS, ADOPT,"
    " RECOVER or PING"
)
ACCEPTED = (b"ACCEPT-DATA-LOSS", b"ACCEPT-TOTAL-LOSS")
"""The last argument of RECOVER, by which the operator accepts the loss. With the second one, the
group begins anew, without any data.
"""

_NO_LANES = bytes(BUCKETS)  # for the parser: no bucket has a write batch on this port
_NO_OPERATOR = resp.ReplyError(
    b"NOPERM this user is no operator: that takes all commands of the category @admin"
)
_MEASURES = {b"BYTES": "bytes", b"LOAD": "load"}
_DELETIONS: dict[tuple[bytes, ...], int | None] = {
    (b"DELETIONS",): None,
    **{(b"DELETIONS", b"%d" % it): it for it in range(DATABASES)},
}
"""Maps the last arguments of `COPY gid DELETIONS [database]` to the database; None means all."""


def _is_gid(text: bytes) -> bool:
    return text.isdigit() and len(text) < 10


def _is_database(text: bytes) -> bool:
    return _are_numbers([text], 1) and int(text) < DATABASES


def _are_numbers(texts: list[bytes], *counts: int) -> bool:
    """Return whether all texts are numbers that fit 63 bits, and their count is among `counts`."""
    return len(texts) in counts and all(it.isdigit() and len(it) < 19 for it in texts)


class AdminClient:
    """An operator's connection: AUTH and the commands in `COMMANDS`, answered in order.

    Operators are the users who may call all commands of the category @admin.
    """

    def __init__(
        self,
        node: Node,
        on_output: Callable[[], None],
        on_close: Callable[[str, bool], None],
        addr: str = "",
        laddr: str = "",
        *,
        certified: bool = False,
        watch: Watch | None = None,
    ) -> None:
        """Make the client of a connection from `addr` to the local address `laddr`.

        A `certified` client has presented a certificate of the cluster, and needs no login. Without
        a `watch`, the commands about queues and usage are unknown.
        """
        self._certified = certified
        self._watch = watch
        self._ends = addr, laddr
        self._user = b""
        """The user that has logged in with AUTH, b"" before that."""
        self._node = node
        self._on_close = on_close
        self.replies = ReplyQueue(on_output, lambda why: on_close(why, True), node.service.memory)
        self.output_full = False
        """Set by the shell while the operator reads too slowly. No command begins meanwhile."""
        self._waits = False
        """Whether the next command waits for the next turn."""
        self._copying = Copying(node, self._gone)
        self._archiving = Archiving(node, self._gone)
        # With an empty command table and no write batches, no command takes the fast path.
        self.parser = resp.Parser(
            resp.CommandTable(()),
            bytearray(_NO_LANES),
            [None],
            limits.ADMIN_COMMAND_BYTES,
            limits.ADMIN_COMMAND_BYTES,
            limits.COMMAND_ARGS,
            limits.INLINE_SIZE_BYTES,
        )

    @property
    def stopped(self) -> bool:
        """Whether input has to wait: an operator's commands are executed one at a time."""
        return self._waits or len(self.replies) > 0

    @property
    def answered(self) -> bool:
        """Whether there is nothing more to do for what the operator has sent."""
        return not (self.stopped or self.output_full)

    @property
    def input_bytes(self) -> int:
        """Size of the input that is not executed yet."""
        return self.parser.buffered_bytes

    def on_lost(self) -> None:
        """Called when the connection is gone."""
        self.replies.close()
        self._copying.close()
        self._archiving.close()
        self._node.service.waiting.forget(self)
        self._on_close = do_nothing

    def count_memory(self, unsent_bytes: int) -> None:
        """Update the memory that this connection takes, including the shell's `unsent_bytes`."""
        self.replies.count_memory(self.parser.buffered_bytes + unsent_bytes)

    def close_on_error(self, error: Exception) -> None:
        """End this connection, and no other, because of an error in the work for it."""
        self.replies.close_on_error(error)

    def resume(self) -> None:
        """Execute the next command, as this connection has its turn or its replies have left."""
        self._waits = False
        if not (self.stopped or self.output_full or self.replies.closed):
            self._handle(self.parser.parse(False))
            if not self.stopped:
                self.replies.resume_reading()

    def receive(self, data: bytes | bytearray | memoryview) -> None:
        """Take bytes from the operator."""
        if self.stopped or self.output_full:
            self.parser.feed(data)
        elif self._node.turn.answer_budget.spent:
            self.parser.feed(data)
            self._wait_for_turn()
        else:
            self._handle(self.parser.feed_and_parse(data, False))

    def _wait_for_turn(self) -> None:
        """Resume in the next turn, so that other connections are served and replies leave first."""
        self._waits = True
        self._node.service.waiting.for_next_turn(self)

    def _handle(self, items: list[Any]) -> None:
        """Execute the command in `items`: the parser returns one at a time.

        An item is a command with its arguments as `subject`, or a protocol error. For an error,
        `told` may have the encoded reply.
        """
        for kind, subject, told in items:
            # This is the place of one reply in RESP2, without a deadline.
            pending = self.replies.open(1, 2, NEVER)
            if kind == resp.ERROR:
                pending.fill(told or resp.encode_one(subject, 2))
                self._on_close("protocol error", False)
            else:
                self._execute(subject, pending)

    def _execute(self, args: list[bytes], pending: PendingReply) -> None:
        """Execute one command, and answer it now or later.

        `answer` takes {"ok": value} or {"error": text}, and sends the value as JSON. `succeed`
        takes only the value. `reply` sends a RESP value as it is, which suits binary data.
        """
        node = self._node
        name = args[0].upper()
        part = args[1].upper() if name == b"STATUS" and len(args) == 2 else b""

        def answer(found: dict[str, Any]) -> None:
            self._answer(pending, found)

        def succeed(value: Any) -> None:
            answer({"ok": value})

        def reply(value: Any) -> None:
            self._resolve(pending, value)

        if name == b"PING" and len(args) == 1:
            self._resolve(pending, resp.Simple(b"PONG"))
        elif name == b"AUTH" and len(args) == 3:
            self._resolve(pending, self._log_in(args[1], args[2]))
        elif (refusal := self._refusal()) is not None:
            self._resolve(pending, refusal)
        elif name == b"STATUS" and len(args) == 1:
            succeed(node_status.of_node(node, {}))
        elif part == b"KEYS":
            node.turn.start(Job(node_status.with_keys(node), succeed, self._gone))
        elif part in _MEASURES:
            node_status.measure_buckets(node, _MEASURES[part], succeed, self._gone)
        elif part == b"USAGE" and self._watch is not None:
            account = self._account()
            succeed(self._watch.usage_for(account.permissions if account else None))
        elif name == b"JOBS" and len(args) == 1 + len(job_pages.FIELDS) and self._watch is not None:
            request = dict(zip(job_pages.FIELDS, args[1:], strict=True))
            job_pages.ask(node, self._watch.jobs(), request, self._as_client(), self._ends, answer)
        elif name == b"TICKETS" and len(args) == 3 and _is_database(args[1]):
            count_tickets(node, int(args[1]), args[2], answer)
        elif part == b"TABLE":
            succeed(node.table.to_dict())
        elif name == b"COPY" and len(args) == 2 and _is_gid(args[1]):
            self._copying.begin(int(args[1]), answer)
        elif name == b"COPY" and tuple(args[2:]) in _DELETIONS and _is_gid(args[1]):
            database = _DELETIONS[tuple(args[2:])]
            self._copying.begin(int(args[1]), answer, as_deletions=True, database=database)
        elif name in (b"COPY", b"BASE") and len(args) == 1:
            read = self._copying.read_next if name == b"COPY" else self._archiving.read_base
            try:
                read(reply)
            except ProtocolError as error:
                answer({"error": str(error)})
        elif name == b"BASE" and len(args) == 2 and _is_gid(args[1]):
            self._archiving.begin_base(int(args[1]), answer)
        elif name == b"LOG" and _are_numbers(args[1:], 2) and int(args[2]):
            # The arguments are a gid, and the first index to read, which cannot be 0.
            self._archiving.read_log(int(args[1]), int(args[2]), answer, reply)
        elif name == b"ARCHIVER" and len(args) == 3 and _are_numbers(args[1:2], 1):
            answer(self._archiving.introduce(int(args[1]), args[2]))
        elif name == b"ARCHIVED" and _are_numbers(args[1:], 3, 5):
            succeed(self._archiving.note_progress(*map(int, args[1:])))
        elif name == b"BACKED-UP" and len(args) == 2 and args[1].isdigit() and len(args[1]) < 16:
            node.catalog.note_backup(int(args[1]))
            succeed(None)
        elif name == b"COMPACT" and len(args) == 1:
            node.writing.write_all()
            node.store.request_compaction()
            succeed(None)
        elif name == b"RECOVER" and len(args) == 3 and _is_gid(args[1]) and args[2] in ACCEPTED:
            recover(node, int(args[1]), answer, self._gone, anew=args[2] == ACCEPTED[1])
        elif name == b"META":
            self._ask_metaserver(args[1:], pending)
        elif name == b"ADOPT" and len(args) == 2:
            why = node.catalog.import_update(args[1])
            answer({"error": why} if why else {"ok": {"version": node.catalog.newest.version}})
        else:
            shown = args[0][:64].decode("ascii", "backslashreplace")
            answer({"error": f"unknown command '{shown}': try {COMMANDS}"})

    def _ask_metaserver(self, words: list[bytes], pending: PendingReply) -> None:
        """Execute META, whose arguments name an operation of the metaserver."""
        try:
            operation = operations.parse(words)
            if isinstance(operation, SetUser):
                # A restore, which reserves the cluster, brings users of earlier releases back.
                if not self._node.authenticator.copy.only:
                    check_blanks(operation.name, operation.rules)
                check_command_rules(operation.rules)
        except ProtocolError as error:
            self._answer(pending, {"error": str(error)})
            return
        # An upgrade has to wait while the archiver could not read the new formats.
        archive = self._node.catalog.archive
        if isinstance(operation, Upgrade) and (why := archive.obstacle(operation.protocol)):
            self._resolve(pending, resp.ReplyError(b"TRYAGAIN " + why.encode()))
        else:
            self._node.meta.request(operation, partial(self._answer, pending), self._gone)

    def _log_in(self, name: bytes, password: bytes) -> resp.ReplyError | resp.Simple:
        authenticator = self._node.authenticator
        if authenticator.stale:
            return BEHIND
        if authenticator.authenticate(name, password, self._ends) is None:
            authenticator.denials.add(b"auth", b"AUTH", name, f"admin addr={self._ends[0]}".encode)
            return WRONG_PASSWORD if authenticator.accounts else NOT_READY
        self._user = name
        return resp.OK

    def _refusal(self) -> resp.ReplyError | None:
        """Return the error for a connection that is no operator, or None if it is one."""
        if self._certified:
            return None
        account = self._account()
        if account is None:
            return self._node.authenticator.refusal()
        return None if account.permissions.operates else _NO_OPERATOR

    def _account(self) -> Account | None:
        """Return the connection's user; None if it has none, or has a cluster certificate."""
        return None if self._certified else self._as_client()

    def _as_client(self) -> Account | None:
        """Return the user that a client with the same login would be, ignoring any certificate."""
        authenticator = self._node.authenticator
        if self._user:
            return authenticator.accounts.get(self._user)
        return authenticator.enter(*self._ends)

    def _gone(self) -> bool:
        return self.replies.closed

    def _answer(self, pending: PendingReply, answer: dict[str, Any]) -> None:
        try:
            if "error" in answer:
                text = str(answer["error"]).replace("\r", " ").replace("\n", " ")
                self._resolve(pending, resp.ReplyError(b"ERR " + text.encode()))
            else:
                self._resolve(pending, orjson.dumps(answer["ok"]))
        except Exception as error:
            self.close_on_error(error)

    def _resolve(self, pending: PendingReply, reply: Any) -> None:
        """Answer a command; the next one is executed in another turn."""
        if not self.replies.closed:
            pending.resolve([reply], 0)
            budget = self._node.turn.answer_budget
            reply_bytes = self.replies.size_bytes
            budget.left_bytes -= (
                limits.REQUEST_WORK_BYTES + reply_bytes * limits.REQUEST_WORK_PER_BYTE
            )
            self._wait_for_turn()
