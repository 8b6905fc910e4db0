"""The settings of a connection's parser, which decide what its fast path admits."""

from eraft import databases, limits
from eraft._impl import resp
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.auth.authenticator import Account
from eraft.node.clients.service import Service
from eraft.node.relay.relay_frames import READS, WRITES
from eraft.node.session.session import Session

_NO_COMMANDS = resp.CommandTable(())
"""The fast-path commands of a client without permissions."""


def new_parser(service: Service) -> resp.Parser:
    """Return a parser that admits nothing yet."""
    parser = resp.Parser(
        _NO_COMMANDS,
        service.batches.admit,
        service.batches.by_number,
        service.value_size_bytes,
        limits.COMMAND_SIZE_BYTES,
        limits.COMMAND_ARGS,
        limits.INLINE_SIZE_BYTES,
    )
    parser.calls = service.statistics.fast_path_calls
    return parser


def follow_session(parser: resp.Parser, session: Session, service: Service) -> None:
    """Let the parser admit fast-path commands to the transaction, or to their groups."""
    router, database = service.router, session.database
    needs_dispatch = service.monitors.active or service.context.pause.stops(True)
    parser.fast = session.allows_fast_path and router.table.opened and not needs_dispatch
    parser.queue = None if session.transaction is None else session.transaction.batch
    parser.admits_multi = router.logs_transactions and not session.watching
    parser.admits_tokens = session.sends_tokens and not session.is_stale
    session.standalone = router.standalone and not session.stored
    if session.standalone:
        queue = service.relays.queue
        parser.tag, parser.queue_bucket = databases.TAGS[database], databases.BUCKET_OF[database]
        parser.relayed = queue(database, WRITES).batch, queue(database, READS).batch
    else:
        parser.tag, parser.queue_bucket = b"", -1


def follow_redirects(parser: resp.Parser, session: Session, service: Service) -> None:
    """Let the parser redirect commands, unless this node may serve them as a follower."""
    parser.redirects = {} if session.readonly else service.redirects.of(session.encrypted)


def follow_user(
    parser: resp.Parser, account: Account | None, service: Service, is_provisional: bool
) -> frozenset[bytes]:
    """Let the parser admit the commands of a user; return those that it may call with any keys."""
    parser.discards = account is not None or not service.authenticator.accounts
    if parser.discards:  # a client that comes before this node knows the users has to try again
        parser.limit(service.value_size_bytes, limits.COMMAND_SIZE_BYTES, limits.COMMAND_ARGS)
    else:
        value_bytes = limits.ANONYMOUS_VALUE_BYTES
        parser.limit(value_bytes, 2 * value_bytes, limits.ANONYMOUS_ARGS)
    if account is None or not service.authenticator.admits(account) or is_provisional:
        parser.table, parser.log_message = _NO_COMMANDS, None
        return frozenset()
    permissions, takes_tickets = account.permissions, service.context.redeliver is Redeliver.ALL
    parser.table = permissions.fast_without_pops if takes_tickets else permissions.fast_commands
    parser.log_message = service.log_message if b"PUBLISH" in permissions.unrestricted else None
    return permissions.unrestricted
