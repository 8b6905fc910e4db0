"""Changes of users, function libraries and settings, which commands send to the metaserver.

The metaserver keeps all three in one record (`Accounts`), so ACL SETUSER, FUNCTION LOAD and CONFIG
SET cannot be answered at once. Their functions return the `Later` that this module makes. It sends
the change, and answers the client once this node's copy has it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from eraft._impl import resp
from eraft.errors import ProtocolError, TooManyAccounts
from eraft.metaserver.operation_kinds import AccountsChange
from eraft.metaserver.users import Accounts
from eraft.node.commands.context import Later, ServerContext
from eraft.node.replica.proposals import OUTCOME_UNKNOWN
from eraft.node.table.meta_client import NO_METASERVER
from eraft.shardkv.errors import printable, refusal, without_code

_OUTCOME_UNKNOWN = resp.ReplyError(b"%b: %b" % (OUTCOME_UNKNOWN, NO_METASERVER.encode()))


def change(
    context: ServerContext, operation: AccountsChange, reply: Callable[[dict[str, Any]], Any]
) -> Later:
    """Return a deferred reply to the change; `reply` makes it from the metaserver's answer."""

    def begin(answer_with: Callable[[Any], None]) -> None:
        def answered(answer: dict[str, Any]) -> None:
            # The metaserver has not answered in time, so it may have made the change or not.
            if answer.get("error") == NO_METASERVER:
                answer_with(_OUTCOME_UNKNOWN)
            elif "error" in answer:
                reply_error = refused(str(answer["error"]))
                is_limit = _exceeds_limit(operation, context.authenticator.copy)
                answer_with(refusal(without_code(reply_error)) if is_limit else reply_error)
            else:
                answer_with(reply(answer["ok"]))

        context.authenticator.change(operation, answered)

    return Later(begin)


def _exceeds_limit(operation: AccountsChange, accounts: Accounts) -> bool:
    """Return whether a change fails at a limit. The metaserver's own answer is only a text."""
    try:
        operation.change(accounts)
    except ProtocolError as error:
        return isinstance(error, TooManyAccounts)
    return False


def change_all(
    context: ServerContext, operations: Sequence[AccountsChange], finish: Callable[[int], Later]
) -> Later:
    """Return a deferred reply to several changes, which are made in order until one fails.

    There must be at least one change. If all succeed, `finish` gets the revision after the last
    one.
    """

    def begin(answer: Callable[[Any], None], index: int = 0) -> None:
        """Send the change at `index`. `advance` gets its revision or its error, and goes on."""
        on_changed = partial(advance, answer, index + 1)
        change(context, operations[index], lambda ok: ok["revision"]).begin(on_changed)

    def advance(answer: Callable[[Any], None], index: int, revision: int | resp.ReplyError) -> None:
        if isinstance(revision, resp.ReplyError):
            answer(revision)
        elif index < len(operations):
            begin(answer, index)
        else:
            finish(revision).begin(answer)

    return Later(begin)


def refused(why: str) -> resp.ReplyError:
    """Return the error for a change that the metaserver refuses, or would refuse."""
    return resp.ReplyError(b"ERR " + printable(why.encode("latin-1", "replace"), 400))
