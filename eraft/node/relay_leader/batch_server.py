"""The entry point for the batches that fronts send to this node.

A front repeats a batch until it is answered, so attempts can come twice, late, or to a former
leader. `BatchServer` drops or redirects those. Any other attempt becomes a `ReadBatch`, or a
`LoggedBatch` that passes admission, or on full disks a `RefusedBatch`. Batches come in RELAY
frames, or by a call of `Relays.send`.
"""

from __future__ import annotations

from functools import partial

from eraft import databases, features, limits
from eraft._impl import frames
from eraft.errors import InvariantViolation, ProtocolError
from eraft.node.admission.batch_admission import Admission
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import WRITES, Answer, AttemptId, Witness
from eraft.node.relay_leader.context import LeaderContext
from eraft.node.relay_leader.logged_batch import LoggedBatch
from eraft.node.relay_leader.read_batch import ReadBatch, RefusedBatch
from eraft.node.relay_leader.request import Request
from eraft.node.relay_leader.write_set_batch import WriteSetBatch


class BatchServer:
    """Works on one batch at most for each front, database and kind."""

    def __init__(self, context: LeaderContext) -> None:
        self._context = context
        self._router = context.server.router
        self._newest: dict[tuple[int, int, int], AttemptId] = {}
        """By front, kind and database: the newest attempt that has come."""
        self._requests: dict[tuple[int, int, int], Request] = {}
        """By the same keys. A request that is not closed will answer that newest attempt."""
        context.relays.serve = self._serve
        context.relays.channel.handlers[frames.RELAY] = self._on_frame
        context.relays.channel.handlers[frames.NEXT_PIECE] = self._on_next_piece

    def tick(self) -> None:
        """Forget the answered batches, and tell the fronts of the others to keep waiting."""
        for key, request in list(self._requests.items()):
            if request.closed:
                del self._requests[key]
            else:
                request.tick()

    def return_writes(self) -> None:
        """Answer AGAIN to all batches of writes, whose clients may have given up.

        `thawing.py` calls this when the node has stood still.
        """
        for request in list(self._requests.values()):
            if request.kind == WRITES:
                request.answer(Answer.AGAIN)

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless all work is for the newest attempts. For tests."""
        for key, request in self._requests.items():
            if request.closed:
                continue
            newest = self._newest[key]
            _, _, start, number, _ = newest
            is_same_batch = (start, number) == (request.start, request.batch_number)
            if request.newest != newest or not is_same_batch:
                raise InvariantViolation(
                    f"relay: node {request.front} has sent {newest}, but the work on"
                    f" {request.attempt} goes on, and would answer {request.newest}"
                )

    def _on_frame(self, front: int, body: bytes) -> None:
        attempt, users, commands, texts, witness = relay_frames.decode_request(body)
        self._serve(front, attempt, users, commands, texts, witness)

    def _serve(
        self,
        front: int,
        attempt: AttemptId,
        users: int,
        commands: bytes,
        texts: list[bytes],
        witness: Witness | None,
    ) -> None:
        kind, database, _, _, _ = attempt
        key = front, kind, database
        if not self._is_new(key, attempt, commands):
            return
        bucket = databases.BUCKET_OF[database]
        shard = self._router.leader_here(bucket)
        if shard is None or self._router.protocol < features.RELAY:
            leader = self._router.server_of(bucket, self._context.turn.now_s)
            self._context.relays.answer(front, attempt, Answer.AGAIN, b"%d" % leader)
        # The disks are too full for any entry.
        elif kind == WRITES and (refusal := shard.refusal_of_all):
            refused = RefusedBatch(self._context, shard, front, attempt, commands)
            self._requests[key] = refused
            refused.refuse(refusal)
        elif kind == WRITES:
            batch = LoggedBatch(self._context, shard, front, attempt, commands)
            self._requests[key] = batch
            try:
                self._write(batch, users, texts)
            except Exception as error:
                batch.close_on_error(error)
                # Raising closes the peer's connection. For a local batch, it would stop the node.
                if isinstance(error, ProtocolError) and front != self._router.node_id:
                    raise
        else:
            reads = self._requests[key] = ReadBatch(self._context, shard, front, attempt, commands)
            reads.begin(witness)

    def _on_next_piece(self, front: int, body: bytes) -> None:
        attempt, offset = relay_frames.decode_next_piece(body)
        kind, database, _, _, _ = attempt
        reads = self._requests.get((front, kind, database))
        if isinstance(reads, ReadBatch) and reads.newest == attempt:
            reads.send_piece(offset)

    def _is_new(self, key: tuple[int, int, int], attempt: AttemptId, commands: bytes) -> bool:
        """Return whether to begin work on an attempt, and if so close the request before it.

        No attempt begins twice: it could be refused once and executed once, and the front trusts
        the refusal of a first attempt. A newer attempt at a batch that is still in work joins that
        work.
        """
        kind, _, start, number, _ = attempt
        newest = self._newest.get(key)
        if newest and attempt <= newest:
            _, _, newest_start, _, _ = newest
            # The start of reads is random, so only attempts with the same start have an order.
            if kind == WRITES or start == newest_start:
                return False
        self._newest[key] = attempt
        before = self._requests.get(key)
        if before is not None and not before.closed:
            if before.start == start and before.batch_number == number and before.serves(commands):
                before.newest = attempt
                return False
            before.close()
        return True

    def _write(self, batch: LoggedBatch, users: int, texts: list[bytes]) -> None:
        """Admit a batch of writes to the next entry, or to the queue for a write set.

        `users` is the front's revision of the users. Scripts are authorized here, so this node's
        copy must not be older. `texts` are the scripts that the front has sent along.
        """
        shard = batch.shard
        # The credit is None if the database has no size, and 0 if the batch has to wait.
        credit_bytes = shard.sizes.grant_credit(batch.bucket) if shard.sized else None
        # A batch that waits is admitted only afterwards, or its estimates would be outdated.
        if shard.batch.full or (credit_bytes is not None and credit_bytes == 0):
            batch.wait_for_room(partial(self._write, batch, users, texts))
            return
        if credit_bytes is None:
            admission = Admission(shard, batch.tag, batch.commands)
        else:
            admission = _admit_on_credit(batch, credit_bytes)
        shard.loads.add(batch.bucket, admission.count, batch.turn.now_s)
        shard.proposing.proposed += admission.count
        is_fenced = shard.is_fenced(batch.bucket)
        # Each write that a fence, an import or a lack of room refuses becomes its error.
        if is_fenced or shard.may_refuse(batch.bucket):
            admission.replace_refused(batch.bucket, is_fenced)
        # Even a fenced batch is logged: an earlier attempt may have been executed before the fence.
        if is_fenced or not admission.needs_write_set:
            shard.add(batch.command(admission.commands), batch, admission.cost_bytes)
        elif users > self._context.server.authenticator.revision:
            batch.answer(Answer.AGAIN)
        elif (script := WriteSetBatch(batch, admission.split(), texts)).lacks_scripts:
            batch.answer(Answer.NO_SCRIPT)
        else:
            shard.scripts.add(script)


def _admit_on_credit(batch: LoggedBatch, credit_bytes: int) -> Admission:
    """Admit as much of a batch as the size of its database allows; the front repeats the rest."""
    sized = batch.shard.sized[batch.bucket]
    max_count = limits.REFUSABLE_COMMANDS if sized.may_refuse else None
    commands = relay_frames.first_commands(batch.commands, credit_bytes, max_count)
    admission = Admission(batch.shard, batch.tag, commands, credit_bytes)
    sized.book(batch, max(len(admission.commands), admission.cost_bytes))
    return admission
