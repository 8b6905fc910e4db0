"""The subcommands of CONFIG, by which tools read and change the settings of a node."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from eraft import features, limits
from eraft._impl import resp
from eraft.databases import DATABASES
from eraft.metaserver.operations import SetNotifications
from eraft.node.commands import accounts_change
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.commands.settings import NOTIFICATIONS
from eraft.node.session.session import Session
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import SYNTAX_ERROR
from eraft.shardkv.glob_patterns import Pattern

_config = CommandGroup("server", flags="admin noscript loading stale")
_config.container("CONFIG", "2.0.0", "settings")

_STANDALONE: Final = {b"cluster-enabled": b"no", b"databases": b"%d" % DATABASES}


@_config.local(
    "CONFIG GET parameter [parameter ...]",
    "2.0.0",
    "Returns settings",
    differs="`GET *` shows all that it knows",
)
def _config_get(context: ServerContext, session: Session, args: Args) -> Any:
    patterns = [arg.lower() for arg in args[2:]]
    size_bytes = sum(map(len, patterns))
    if len(patterns) > limits.CONFIG_PATTERNS or size_bytes > limits.CONFIG_PATTERNS_BYTES:
        return resp.ReplyError(b"ERR too many patterns, or too long ones")
    context.add_work(size_bytes * limits.PATTERN_WORK_PER_BYTE)
    settings = context.settings.values | (_STANDALONE if session.standalone else {})
    settings[NOTIFICATIONS] = context.authenticator.copy.notifications.encode()
    found: dict[bytes, bytes] = {}
    for arg, pattern in zip(args[2:], patterns, strict=True):
        if pattern in settings:
            found.setdefault(pattern, arg)  # shown as it was asked for
        else:
            matches = Pattern(pattern).matches
            for name in sorted(settings):
                if matches(name):
                    found.setdefault(name, name)
    return {shown: settings[name] for name, shown in found.items()}


@_config.local(
    "CONFIG SET parameter value [parameter value ...]",
    "2.0.0",
    "Changes settings of a node until it restarts",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    differs="changes `timeout`, `maxclients`, `loglevel`, `slowlog-log-slower-than` and"
    " `slowlog-max-len`."
    " [`notify-keyspace-events`](notifications.md) counts for all nodes, and lasts."
    " Other settings that tools set are taken without effect. A value that would promise what eraft"
    " does not do is refused with the reason",
)
def _config_set(context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) % 2:
        return SYNTAX_ERROR
    changed = context.settings.check(list(zip(args[2::2], args[3::2], strict=True)))
    if isinstance(changed, resp.ReplyError):
        return changed
    flags = changed.pop(NOTIFICATIONS, None)

    def change_own() -> resp.Reply:
        context.settings.change(changed)
        context.answers.clear()
        return resp.OK

    if flags is None or _is_in_effect(context, flags.decode()):
        return change_own()
    if not context.router.table.opened:
        return resp.ReplyError(b"LOADING this node does not know the version of the cluster yet")
    if context.router.protocol < features.EVENTS:
        return resp.ReplyError(b"ERR there are no keyspace events before `eraft upgrade finish`")
    return Later(partial(_set_notifications, context, flags.decode(), change_own))


def _is_in_effect(context: ServerContext, flags: str) -> bool:
    """Return whether all nodes have these flags already: frameworks set them at each start."""
    if context.router.protocol < features.EVENTS:
        return not flags
    authenticator = context.authenticator
    return (
        flags == authenticator.copy.notifications
        and not authenticator.behind
        and authenticator.propagation.is_complete(authenticator.revision)
    )


def _set_notifications(
    context: ServerContext, flags: str, finish: Callable[[], Any], answer: Callable[[Any], None]
) -> None:
    """Have the metaserver store the flags; answer once any node would record the next write."""

    def on_stored(revision: int | resp.ReplyError) -> None:
        if isinstance(revision, resp.ReplyError):
            answer(revision)
        else:
            context.authenticator.propagation.wait(revision, lambda: answer(finish()))

    stored = accounts_change.change(context, SetNotifications(flags), lambda ok: ok["revision"])
    stored.begin(on_stored)


@_config.local("CONFIG RESETSTAT", "2.0.0", "Sets the counters of INFO to zero")
def _config_resetstat(context: ServerContext, _session: Session, _args: Args) -> Any:
    context.statistics.reset()
    context.answers.clear()
    return resp.OK


@_config.local(
    "CONFIG REWRITE",
    "2.8.0",
    "Refused: a node does not write its settings",
    differs="what is to last has to be in the node's own file or flags",
)
def _config_rewrite(_context: ServerContext, _session: Session, _args: Args) -> Any:
    return resp.ReplyError(b"ERR The server is running without a config file")
