"""The subcommands of CLIENT for client-side caching; `eraft.node.events.tracking` does the work."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from eraft import features, limits
from eraft._impl import resp
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.session.session import Session
from eraft.node.session.tracker import Tracker
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, limit_error, printable, to_int

_client = CommandGroup("connection", "connection", flags="noscript loading stale")

_FLAGS: Final = (b"BCAST", b"OPTIN", b"OPTOUT", b"NOLOOP")
_SWITCH: Final = (
    b"You can't switch %b before disabling tracking for this client, and then re-enabling it with"
    b" a different mode."
)
_OVERLAP: Final = (
    b"Prefix '%b' overlaps with %b prefix '%b'. Prefixes for a single client must not overlap."
)
_TOO_MANY: Final = limit_error(
    b"a client tracks at most %d prefixes of %d bytes each, and a node %d: use shorter ones"
    % (limits.CLIENT_PREFIXES, limits.PREFIX_BYTES, limits.TRACKED_PREFIXES)
)


@_client.local(
    "CLIENT TRACKING <ON|OFF> [REDIRECT client-id|PREFIX prefix|BCAST|OPTIN|OPTOUT|NOLOOP] ...",
    "6.0.0",
    "Tells the client when keys that it caches change",
    protocol=features.TRACKING,
    differs="See [client-side caching](caching.md).",
)
def _tracking(context: ServerContext, session: Session, args: Args) -> Any:
    redirect, prefixes, flags = _read_options(context, args[3:])
    table = context.tracking
    feed = context.change_feed
    if args[2].upper() == b"OFF":
        table.end(session)
        return resp.OK
    if args[2].upper() != b"ON":
        return SYNTAX_ERROR
    if session.stored:
        return error(b"CLIENT TRACKING does not work with ERAFT.STORED")
    old = session.tracker
    _check_mode(old, prefixes, flags)
    if b"BCAST" in flags:
        prefixes = _add_prefixes(context, old.prefixes if old else (), prefixes)
    # The *origin* marks this client's writes in the log, so that it is not told of its own changes.
    # 0 means none.
    origin = context.random.getrandbits(62) + 1 if b"NOLOOP" in flags else 0
    tracker = Tracker(redirect, tuple(prefixes), b"OPTIN" in flags, b"OPTOUT" in flags, origin)
    # The feed brings the changed keys from the leaders. When it begins, all caches are invalidated.
    # So if it does not run yet, the reply waits for it.
    if feed.is_following:
        table.begin(session, tracker)
        return resp.OK

    def begin(answer: Callable[[Any], None]) -> None:
        # The connection may have closed during the wait.
        if (client := context.clients.get(session.id)) is not None and not client.replies.closed:
            table.begin(session, tracker)
            client.sync_session()
        answer(resp.OK)

    return Later(lambda answer: feed.follow(lambda: begin(answer)))


def _read_options(context: ServerContext, words: Args) -> tuple[int, list[bytes], set[bytes]]:
    """Return the client that gets the messages, the prefixes and the flags."""
    redirect = 0
    prefixes = []
    flags = set()
    left = iter(words)
    for word in map(bytes.upper, left):
        if word in _FLAGS:
            flags.add(word)
        elif word not in (b"PREFIX", b"REDIRECT") or (value := next(left, None)) is None:
            raise CommandError(SYNTAX_ERROR)
        elif word == b"PREFIX":
            prefixes.append(value)
        elif redirect:
            raise CommandError(error(b"A client can only redirect to a single other client"))
        elif (redirect := to_int(value)) not in context.clients:
            raise CommandError(error(b"The client ID you want redirect to does not exist"))
    return redirect, prefixes, flags


def _check_mode(old: Tracker | None, prefixes: list[bytes], flags: set[bytes]) -> None:
    broadcasts = b"BCAST" in flags
    opts_in = b"OPTIN" in flags
    opts_out = b"OPTOUT" in flags
    if prefixes and not broadcasts:
        raise CommandError(error(b"PREFIX option requires BCAST mode to be enabled"))
    # A client with BCAST always has a prefix, if only the empty one.
    if old and bool(old.prefixes) != broadcasts:
        raise CommandError(error(_SWITCH % b"BCAST mode on/off"))
    if broadcasts and (opts_in or opts_out):
        raise CommandError(error(b"OPTIN and OPTOUT are not compatible with BCAST"))
    if opts_in and opts_out:
        raise CommandError(error(b"You can't specify both OPTIN mode and OPTOUT mode"))
    if old and ((opts_in and old.opts_out) or (opts_out and old.opts_in)):
        raise CommandError(error(_SWITCH % b"OPTIN/OPTOUT mode"))


def _add_prefixes(context: ServerContext, old: tuple[bytes, ...], new: list[bytes]) -> list[bytes]:
    """Return all prefixes of a client in their order; CommandError if two of them overlap."""
    known = context.tracking.prefixes
    if (
        len(old) + len(new) > limits.CLIENT_PREFIXES
        or max(map(len, new), default=0) > limits.PREFIX_BYTES
        or len(known) + sum(it not in known for it in new) > limits.TRACKED_PREFIXES
    ):
        raise CommandError(_TOO_MANY)
    for index, prefix in enumerate(new):
        for which, others in ((b"an existing", old), (b"another provided", new[index + 1 :])):
            for other in others:
                if prefix.startswith(other) or other.startswith(prefix):
                    shown = printable(prefix), which, printable(other)
                    raise CommandError(error(_OVERLAP % shown))
    # BCAST without PREFIX tracks the empty prefix, which matches every key.
    return sorted({*old, *(new or [b""])})


@_client.local(
    "CLIENT CACHING <YES|NO>",
    "6.0.0",
    "Tells whether the client caches the keys of its next command",
    protocol=features.TRACKING,
)
def _caching(_context: ServerContext, session: Session, args: Args) -> Any:
    tracker = session.tracker
    word = args[2].upper()
    if tracker is None:
        return error(
            b"CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or"
            b" OPTOUT mode enabled"
        )
    if word not in (b"YES", b"NO"):
        return SYNTAX_ERROR
    if not (tracker.opts_in if word == b"YES" else tracker.opts_out):
        mode = b"OPTIN" if word == b"YES" else b"OPTOUT"
        text = b"CLIENT CACHING %b is only valid when tracking is enabled in %b mode."
        return error(text % (word, mode))
    tracker.has_opted = True
    return resp.OK


@_client.local("CLIENT GETREDIR", "6.0.0", "Returns the connection that gets the invalidations")
def _getredir(_context: ServerContext, session: Session, _args: Args) -> Any:
    return session.redirect


@_client.local("CLIENT TRACKINGINFO", "6.2.0", "Describes the connection's tracking")
def _trackinginfo(_context: ServerContext, session: Session, _args: Args) -> Any:
    it = session.tracker or Tracker()
    flags = {
        b"on" if session.tracker else b"off": True,
        b"bcast": it.prefixes,
        b"optin": it.opts_in,
        b"optout": it.opts_out,
        b"caching-yes" if it.opts_in else b"caching-no": it.has_opted,
        b"noloop": it.origin,
        b"broken_redirect": it.is_broken,
    }
    return {
        b"flags": resp.Set(flag for flag, is_set in flags.items() if is_set),
        b"redirect": session.redirect,
        b"prefixes": list(it.prefixes),
    }
