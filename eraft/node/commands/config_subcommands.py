"""The subcommands of CONFIG, by which tools read and change settings.

There are two kinds of setting. A node's *own* settings (`settings.py`) change at once, and last
until the node restarts. The *shared* settings are those of the whole cluster, which the metaserver
keeps. CONFIG SET sends a change of those to the metaserver, and replies once the other nodes have
it too.
"""

from __future__ import annotations

from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.databases import DATABASES
from eraft.errors import ConfigError
from eraft.metaserver import database_sizes, watched_queues
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS
from eraft.metaserver.database_sizes import Policy
from eraft.metaserver.operations import set_setting
from eraft.metaserver.setting_values import shown
from eraft.node.commands import accounts_change
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.commands.settings import failed
from eraft.node.session.session import Session
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import SYNTAX_ERROR, limit_error, printable
from eraft.shardkv.glob_patterns import Pattern

_config = CommandGroup("server", flags="admin noscript loading stale")
_config.container("CONFIG", "2.0.0", "settings")

_REASON_CHARS: Final = 1000
_SIZES: Final = b"database-sizes"
_CACHES: Final = b"cache-databases"
_STANDALONE: Final = {b"cluster-enabled": b"no", b"databases": b"%d" % DATABASES}


@_config.local(
    "CONFIG GET parameter [parameter ...]",
    "2.0.0",
    "Returns settings",
    differs="`CONFIG GET *` shows all the settings that eraft knows.",
)
def _config_get(context: ServerContext, session: Session, args: Args) -> Any:
    patterns = [arg.lower() for arg in args[2:]]
    size_bytes = sum(map(len, patterns))
    if len(patterns) > limits.CONFIG_PATTERNS or size_bytes > limits.CONFIG_PATTERNS_BYTES:
        return limit_error(b"too many patterns, or too long ones")
    context.add_work(size_bytes * limits.PATTERN_WORK_PER_BYTE)
    settings = context.settings.values | (_STANDALONE if session.standalone else {})
    settings |= {name: _shared_value(context, name) for name in CLUSTER_SETTINGS}
    settings |= context.memory_limit(session)
    # `found` maps the name of each matching setting to the name under which the reply shows it.
    found: dict[bytes, bytes] = {}
    for arg, pattern in zip(args[2:], patterns, strict=True):
        if pattern in settings:
            found.setdefault(pattern, arg)  # shown as it was asked for
        else:
            matches = Pattern(pattern).matches
            for name in sorted(settings):
                if matches(name):
                    found.setdefault(name, name)
    return {asked: settings[name] for name, asked in found.items()}


@_config.local(
    "CONFIG SET parameter value [parameter value ...]",
    "2.0.0",
    "Changes settings of a node until it restarts",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    differs="`timeout`, `maxclients`, `loglevel`, `slowlog-log-slower-than`,"
    " `slowlog-max-len` and `tracking-table-max-keys` change on this node until it"
    " restarts. The [settings of the whole"
    " cluster](settings.md#settings-of-the-whole-cluster) survive restarts. eraft accepts"
    " and ignores other settings that tools commonly set. But if a value asks for"
    " behaviour that eraft does not have, eraft refuses the value, and says why."
    " `appendonly yes` makes the [temporary data of `eraft dev`](dev.md#data) permanent.",
)
def _config_set(context: ServerContext, session: Session, args: Args) -> Any:
    if len(args) % 2:
        return SYNTAX_ERROR
    changed = context.settings.check(
        list(zip(args[2::2], args[3::2], strict=True)), context.memory_limit(session)
    )
    if isinstance(changed, resp.ReplyError):
        return changed
    shared = {name: changed.pop(name) for name in CLUSTER_SETTINGS if name in changed}
    shared = {name: it for name, it in shared.items() if not _is_in_effect(context, name, it)}

    def change_own() -> resp.Reply:
        if changed.get(b"appendonly") == b"yes" and (refusal := _keep_data(context)):
            return refusal
        context.settings.change(changed)
        # Replies to CONFIG GET and INFO that were cached in this turn are outdated now.
        context.answers.clear()
        return resp.OK

    if not shared:
        return change_own()
    # The table has the cluster's protocol version only after the cluster's first set-up.
    if not context.router.table.opened:
        return resp.ReplyError(b"LOADING this node does not know the version of the cluster yet")
    for name, value in shared.items():
        if lacking := CLUSTER_SETTINGS[name].lacks(value.decode(), context.router.protocol):
            return resp.ReplyError(b"ERR there are no %b before `eraft upgrade finish`" % lacking)
    if why := _reason_against_sizes(context, shared):
        return failed(_SIZES if _SIZES in shared else _CACHES, why)
    operations = [set_setting(name, value) for name, value in shared.items()]
    # The reply waits until the other nodes have the change, so that it holds for a command at any
    # node.
    wait = context.authenticator.propagation.wait

    def finish(revision: int) -> Later:
        return Later(lambda answer: wait(revision, lambda: answer(change_own())))

    return accounts_change.change_all(context, operations, finish)


def _reason_against_sizes(context: ServerContext, changed: dict[bytes, bytes]) -> bytes:
    """Return why the databases cannot have the sizes of changed settings, b"" if they can."""
    if _SIZES not in changed and _CACHES not in changed:
        return b""
    if not context.router.standalone and any(_size_settings(context, changed)):
        return b"cluster mode has no databases, so they have no sizes"
    # `only` is set while a backup is restored. A restore has to bring back the sizes of its backup,
    # so it is not checked.
    if context.authenticator.only:
        return b""
    database = first_with_queue(context, new_caches(context, changed))
    if database is None:
        return b""
    advice = b"give the cache a database of its own; `eraft queues` lists the queues"
    return b"database %d has a job queue, and a cache loses keys: %b" % (database, advice)


def new_caches(context: ServerContext, changed: dict[bytes, bytes]) -> dict[int, Policy]:
    """Return the databases to which changed settings give a new policy that evicts keys."""
    before = database_sizes.declared(*_size_settings(context, {}))
    after = database_sizes.declared(*_size_settings(context, changed))
    return {
        database: size.policy
        for database, size in after.items()
        if size.policy.evicts and (database not in before or before[database].policy != size.policy)
    }


def first_with_queue(context: ServerContext, caches: dict[int, Policy]) -> int | None:
    """Return the first of these databases that has a job queue, and so must not become a cache."""
    with_queue = (it for it, policy in caches.items() if _has_queue(context, it, policy))
    return min(with_queue, default=None)


def _size_settings(context: ServerContext, changed: dict[bytes, bytes]) -> list[str]:
    """Return the values of both settings that give sizes, after a change."""
    return [changed.get(it, _shared_value(context, it)).decode() for it in (_SIZES, _CACHES)]


def _has_queue(context: ServerContext, database: int, policy: Policy) -> bool:
    """Return whether a database has a queue.

    The rule depends on the policy, and is the same by which eraft warns of a queue in such a cache.
    """
    if policy is Policy.CACHE_DATABASES:
        return any(it == database for it, _ in context.observers.known_queues())
    # eraft finds queues by sampling the keys. A queue that an operator has just named in the
    # setting `watched-queues` is in no sample yet.
    named = watched_queues.parse(context.authenticator.copy.watched_queues.encode())
    return database in context.observers.queue_databases() or any(it == database for it, _ in named)


def _shared_value(context: ServerContext, name: bytes) -> bytes:
    value = CLUSTER_SETTINGS[name].value(context.authenticator.copy, context.router.protocol)
    return shown(value).encode()


def _is_in_effect(context: ServerContext, name: bytes, value: bytes) -> bool:
    """Return whether all nodes have this value already, so that nothing needs to change.

    That case is frequent, because frameworks set their values at each start.
    """
    authenticator = context.authenticator
    setting = CLUSTER_SETTINGS[name]
    # Before the protocol has a setting, nobody can have changed it. Otherwise this node's copy must
    # be current, and all other nodes must have the same revision.
    return value == _shared_value(context, name) and (
        context.router.protocol < setting.protocol
        or (
            not authenticator.behind
            and authenticator.propagation.is_in_touch
            and authenticator.propagation.is_complete(authenticator.revision)
        )
    )


def _keep_data(context: ServerContext) -> resp.ReplyError | None:
    """Make temporary data outlast the process; return the error if that is impossible."""
    if (keep := context.persistence.keep_data) is not None:
        try:
            keep()
        except ConfigError as why:
            return failed(
                b"appendonly", printable(str(why).encode(errors="replace"), _REASON_CHARS)
            )
        context.persistence.keep_data = None
        context.settings.describe_data(is_temporary=False)
    return None


@_config.local("CONFIG RESETSTAT", "2.0.0", "Sets the counters of INFO to zero")
def _config_resetstat(context: ServerContext, _session: Session, _args: Args) -> Any:
    context.statistics.reset()
    context.command_times.reset()
    context.answers.clear()
    return resp.OK


@_config.local(
    "CONFIG REWRITE",
    "2.8.0",
    "Refused: a node does not write its settings",
    differs="Put lasting settings into the node's file or flags.",
)
def _config_rewrite(context: ServerContext, _session: Session, _args: Args) -> Any:
    if context.persistence.has_config_file:
        return resp.ReplyError(b"ERR eraft does not rewrite its config file: edit that file")
    return resp.ReplyError(b"ERR The server is running without a config file")
