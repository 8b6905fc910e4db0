"""The settings of a connection's parser, which decide what its fast path admits.

The compiled parser puts simple commands straight into write batches, without any Python code. So it
needs its own copy of everything that decides about a command: the database, the transaction, the
permissions and so on. Each `follow_` function copies one part of that state. `Connection` and
`local_commands.py` call them after each change.
"""

from eraft import databases, limits
from eraft._impl import resp
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.auth.authenticator import Account
from eraft.node.clients.service import Service
from eraft.node.relay.relay_frames import READS, WRITES
from eraft.node.session.session import Port, ReplyMode, Session
from eraft.shardkv.watching import Watched

_NO_COMMANDS = resp.CommandTable(())
"""The fast-path commands of a client without permissions."""
_FAST_WATCHED_KEY_BYTES = 1024
"""The longest watched key that the fast path takes. Each change of a session encodes its watched
keys again, so long keys would be expensive."""
# A global is found faster than an enum's member.
_ON = ReplyMode.ON
_SENTINEL = Port.SENTINEL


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
    router = service.router
    database = session.database
    follow_fast_path(parser, session, service)
    parser.queue = None if session.transaction is None else session.transaction.batch
    # A session is stale if it is older than a freeze of this process. Its tokens may have expired.
    parser.admits_tokens = session.sends_tokens and not session.is_stale
    # After ERAFT.STORED, a client sees the keys with their tags, as in cluster mode.
    session.standalone = router.standalone and not session.stored
    if session.standalone:
        relays = service.relays
        parser.tag = databases.TAGS[database]
        parser.queue_bucket = databases.BUCKET_OF[database]
        parser.relayed = relays.queue(database, WRITES).batch, relays.queue(database, READS).batch
    else:
        parser.tag = b""
        parser.queue_bucket = -1
    parser.watched = _encode_watched(session.watched, parser.tag)
    # The parser can admit a whole transaction only if it can put the watched keys into it.
    is_watch_known = not session.watch_failed and (session.watched is None or bool(parser.watched))
    parser.admits_multi = is_watch_known and router.logs_transactions


def follow_fast_path(parser: resp.Parser, session: Session, service: Service) -> None:
    """Turn the parser's fast path on or off. Subscriptions and barriers affect nothing else."""
    parser.fast = _allows_fast_path(session) and _is_undisturbed(service)


def _allows_fast_path(session: Session) -> bool:
    """Return whether all commands are executed and answered, as the fast path assumes."""
    if session.account is None or session.port is _SENTINEL or session.reply_mode is not _ON:
        return False
    # Later commands have to wait for a subscriber's barrier, or for the server commands of an EXEC.
    if session.barriers or session.finishes_exec:
        return False
    # With CLIENT TRACKING, dispatch may have to note the keys that the next command reads.
    if session.tracker is not None and session.tracker.needs_dispatch:
        return False
    return not (session.subscriptions and session.only_listens)


def _is_undisturbed(service: Service) -> bool:
    """Return whether the cluster is open, and neither MONITOR nor CLIENT PAUSE is in effect."""
    needs_dispatch = service.monitors.active or service.context.pause.stops(True)
    return service.router.table.opened and not needs_dispatch


def _encode_watched(watched: Watched | None, tag: bytes) -> bytes:
    """Return the encoded watched keys for the next transaction; b"" if they need the slow path.

    In cluster mode they always do. There, the transaction's path into the log depends on the
    buckets and versions of these keys.
    """
    if watched is None or not tag or len(watched.versions) > limits.FAST_WATCHED_KEYS:
        return b""
    for key in watched.versions:
        if not key.startswith(tag) or len(key) > _FAST_WATCHED_KEY_BYTES:
            return b""
    return watched.encode()


def follow_redirects(parser: resp.Parser, session: Session, service: Service) -> None:
    """Let the parser redirect commands, unless this node may serve them as a follower."""
    parser.redirects = {} if session.readonly else service.redirects.of(session.encrypted)


def follow_user(
    parser: resp.Parser, account: Account | None, service: Service, is_provisional: bool
) -> frozenset[bytes]:
    """Let the parser admit the commands of a user; return those that it may call with any keys.

    The login `is_provisional` if it rests on a copy of the users that may be outdated.
    """
    # With `discards`, a command beyond the limits is skipped and refused. Otherwise it is a
    # protocol error, which ends the connection.
    parser.discards = account is not None or not service.authenticator.accounts
    # A client that comes before this node knows the users also gets the normal limits. It should be
    # told to try again, and not be cut off for a long command.
    if parser.discards:
        parser.limit(service.value_size_bytes, limits.COMMAND_SIZE_BYTES, limits.COMMAND_ARGS)
    else:
        value_bytes = limits.ANONYMOUS_VALUE_BYTES
        parser.limit(value_bytes, 2 * value_bytes, limits.ANONYMOUS_ARGS)
    if account is None or not service.authenticator.admits(account) or is_provisional:
        parser.table = _NO_COMMANDS
        parser.log_message = None
        return frozenset()
    permissions = account.permissions
    # With `redeliver` as `all`, even LPOP takes a ticket, which only the slow path can do.
    takes_tickets = service.context.redeliver is Redeliver.ALL
    parser.table = permissions.fast_without_pops if takes_tickets else permissions.fast_commands
    parser.log_message = service.log_message if b"PUBLISH" in permissions.unrestricted else None
    return permissions.unrestricted
