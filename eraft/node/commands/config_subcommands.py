"""The subcommands of CONFIG, by which tools read and change the settings of a node."""

from __future__ import annotations

from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.databases import DATABASES
from eraft.node.commands.context import Args, ServerContext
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
    " Other settings that tools set are taken without effect. A value that would promise what eraft"
    " does not do is refused with the reason",
)
def _config_set(context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) % 2:
        return SYNTAX_ERROR
    refusal = context.settings.change(list(zip(args[2::2], args[3::2], strict=True)))
    context.answers.clear()
    return refusal or resp.OK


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
