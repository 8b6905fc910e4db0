"""Restore of a backup, or of the keys that match a pattern, into a reserved cluster.

To *reserve* a cluster is to create a user for this run, and to have all nodes refuse every other
user. So no client sees half of the keys, and a restore that is interrupted leaves the cluster
closed. The prefix of that user's name tells the next run what the interrupted one was doing.

`eraft backup restore` calls `restore` with the `Scope` of `whole`, and `partial_restore.py` with
that of `matching`.

`Accounts.only` names the user for whom the cluster is reserved, and is empty otherwise. While the
keys are incomplete, the cluster also has *marker* keys, by which a backup or an archive can tell
that it is half restored.
"""

from __future__ import annotations

import hashlib
import re
import secrets
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from eraft import features, quoting
from eraft.errors import EraftError
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS
from eraft.metaserver.libraries import clashing
from eraft.metaserver.setting_values import shown
from eraft.metaserver.users import DEFAULT, Accounts, User
from eraft.quoting import counted
from eraft.tools.backup import clock_offsets, group_copies, markers, protection
from eraft.tools.backup.command_reader import Command
from eraft.tools.backup.command_sender import CommandSender
from eraft.tools.backup.database_restore import OtherRestore
from eraft.tools.backup.selection import Selection
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.cluster_client.credentials import Credentials, mine
from eraft.tools.cluster_client.elections import is_permanent, through_elections
from eraft.tools.cluster_client.nodes import Nodes, mode_of
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import progress_line
from eraft.types import METASERVER_GID

_USER: Final = "eraft-restore-"
"""Name prefix of the only user allowed during a restore. Each run has its own user."""
_MATCH_USER: Final = "eraft-match-"
"""The prefix for a restore with --match. The pattern and its hash follow it, so that only a run
with the same pattern deletes the half-restored keys.
"""
_CHECK_USER: Final = "eraft-look-"
"""Name prefix of the only user allowed while the cluster is checked for keys."""

_SIZES: Final = (b"database-sizes", b"cache-databases")
"""A backup replaces these settings even by empty ones: the old sizes would evict its keys."""
_KNOWN_S: Final = 5.0
"""The wait until all nodes know of a change of the users, or of the reservation."""
_DELETED_AT_ONCE: Final = 4096


class Unfit(CommandFailed):
    """The cluster has keys that the restore would replace, or cannot take the new ones."""


class Scope(NamedTuple):
    """The keys that a restore takes over."""

    user: str
    """The prefix of the name of the restore's user."""
    check: Callable[[], None]
    """Raises Unfit if the cluster has keys in this scope that may not be deleted."""
    clear: Callable[[CommandSender, list[bytes]], None]
    """Deletes the keys in this scope, and sets the given marker keys (`markers.py`)."""
    on_closed: Callable[[CommandSender], None] = lambda _: None
    """Called between the clients' last write and the restore's first one; may raise Unfit."""


def client_addresses(nodes: Nodes) -> dict[str, str]:
    """Return where to dial each node's client address, the TLS one if this program uses TLS.

    The node that has answered comes first, if the table lists it under the given admin address.
    """
    table = nodes.ask("STATUS", "TABLE")
    kind = "client" if mine.context is None else "client_tls"
    listed = sorted(table["nodes"].values(), key=lambda node: node["admin"] != nodes.first)
    found = [str(node[kind]) for node in listed if node[kind]]
    if not found:
        hint = ": give --tls-ca" if kind == "client" else ""
        raise CommandFailed(f"no node has a {kind} port{hint}")
    direct = status_report.direct(status_report.ask_all(nodes.addresses).values())
    return {it: direct.get(it, it) for it in found}


def whole(nodes: Nodes) -> Scope:
    """Return the scope of all keys, which needs an empty cluster."""

    def check_keys() -> None:
        # Once the cluster is reserved, nobody could end the restore of a fenced database. The check
        # is repeated, as a new leader may still report a restore that has just ended.
        for database in through_elections(lambda: [*_fenced_databases(nodes)], lambda it: not it):
            raise Unfit(f"database {database} has an unfinished restore: finish or abandon that")
        if keys := _count_keys(nodes):
            raise Unfit(
                f"the cluster has {counted(keys, 'key')}: a restore needs an empty one, unless"
                " --database or --match chooses a part"
            )

    def clear(sender: CommandSender, marked: list[bytes]) -> None:
        while _count_keys(nodes):  # those of an interrupted restore
            through_elections(lambda: _delete_keys(nodes, sender))
        sender.for_each("SET", marked, "")

    return Scope(_USER, check_keys, clear)


def is_reserved(nodes: Nodes) -> bool:
    """Return whether the cluster refuses clients for a restore; True if no node tells."""
    try:
        return bool(nodes.ask("STATUS")["reserved_for"])
    except EraftError:
        return True


def matching(nodes: Nodes, selection: Selection, *, replaces: bool) -> Scope:
    """Return the scope of the keys that match the selection's pattern."""

    def check_keys() -> None:
        if not replaces and (keys := sum(1 for _ in selection.deletions(nodes))):
            what = f"the cluster has {counted(keys, 'key')} under that pattern"
            raise Unfit(f"{what}: give --replace to delete what is there")

    def clear(sender: CommandSender, marked: list[bytes]) -> None:
        for key in marked:  # a full disk must not stop the deletions, and one marker is enough
            sender.set_unless_full(key)
        deletions = (it for it in selection.deletions(nodes) if it.key not in marked)
        while batch := [*islice(deletions, _DELETED_AT_ONCE)]:
            sender.send(batch)

    legible = re.sub(rb"[^\w.:-]", b"_", selection.match[:24]).decode()  # as `schema.name` allows
    digest = hashlib.sha256(selection.match).hexdigest()[:16]
    return Scope(f"{_MATCH_USER}{legible}-{digest}-", check_keys, clear)


def check(nodes: Nodes, scope: Scope) -> Accounts:
    """Return the users, and raise if the restore has to be refused. Nothing is changed.

    A reservation is no obstacle if a run with the same scope has left it, or any run that was still
    checking for keys.
    """
    accounts = group_copies.copy_accounts(nodes)
    if not accounts.only:
        scope.check()
    elif accounts.only.startswith(scope.user):
        print("an unfinished restore is not resumed: its keys are deleted first", flush=True)
    elif not accounts.only.startswith(_CHECK_USER):
        is_other = accounts.only.startswith((_USER, _MATCH_USER))
        hint = ": finish the restore that was interrupted, with its flags" if is_other else ""
        raise OtherRestore(f"the cluster is reserved for user {accounts.only}{hint}")
    return accounts


@contextmanager
def _reserved(nodes: Nodes, scope: Scope) -> Iterator[tuple[CommandSender, admin.Connection]]:
    """Reserve the cluster for the yielded connections, and clear the scope.

    If the block raises an error, the cluster stays reserved.

    The cluster is reserved for a separate user until the scope has passed its check. So a rerun
    after an interruption never deletes keys in use. Deleting the user ends the reservation.
    A superseded run has lost its user, and so cannot end the reservation of its successor.
    """
    addresses = client_addresses(nodes)
    mode = mode_of(nodes)
    password = secrets.token_hex(32).encode()
    run = secrets.token_hex(4)
    checker = _CHECK_USER + run
    user = scope.user + run
    accounts = check(nodes, scope)
    marked = markers.of_cluster(group_copies.current_table(nodes))
    interrupted = accounts.only.startswith(scope.user)
    rules = ("reset", "on", f"#{hashlib.sha256(password).hexdigest()}", "~*", "+@all")
    for name in (checker, user):
        group_copies.ask_metaserver(nodes, "SETUSER", name, *rules)
    # The run logs in as its own user, because the restore may change the operator's password.
    with logged_in(nodes.first, user, password) as operator:
        _reserve(nodes, operator, user if interrupted else checker)
        before = [name for name in accounts.users if name.startswith((_CHECK_USER, scope.user))]
        if before:
            _change_users(operator, "DELUSER", *before)  # stops earlier runs
        _await_tickets(nodes)  # a job that returns counts as a key
        try:
            if not interrupted:
                scope.check()
                with closing(CommandSender(addresses, mode, checker, password)) as sender:
                    scope.on_closed(sender)
        except Unfit:
            with _awaiting_release(nodes, checker, password):
                _delete_own_users(operator, checker, user)
            raise
        _reserve(nodes, operator, user)
        with closing(CommandSender(addresses, mode, user, password)) as sender:
            scope.clear(sender, marked)
            yield sender, operator
            sender.for_each("DEL", marked)
            with _awaiting_release(nodes, user, password):
                _delete_own_users(operator, checker, user)


def _change_users(operator: admin.Connection, *words: str | bytes) -> None:
    """Send an idempotent META command until the metaserver answers. Other errors are final."""
    send = partial(operator.call, "META", *words)
    through_elections(send, timeout_s=group_copies.LEADER_S, retried=admin.Unanswered)


def _delete_own_users(operator: admin.Connection, *users: str) -> None:
    """Delete the users of this run, among them the user of `operator`."""
    try:
        operator.call("META", "DELUSER", *users)
    except admin.Unanswered:
        try:
            _change_users(operator, "DELUSER", *users)
        except admin.Refused as error:
            if not is_permanent(error):  # otherwise an unanswered attempt has deleted the user
                raise


def _await_tickets(nodes: Nodes) -> None:
    """Wait until no worker can pop from a list that is being loaded, nor return a job to it.

    A *ticket* holds a blocked pop, and then its job until the worker is known to have it.
    """

    def count() -> int:
        return sum(it.get("tickets", 0) for it in status_report.ask_all(nodes.addresses).values())

    if through_elections(count, lambda it: not it, group_copies.LEADER_S):
        raise CommandFailed("some jobs are still on their way to workers: stop these")


def _reserve(nodes: Nodes, operator: admin.Connection, user: str) -> None:
    """Reserve the cluster for a user; return when all nodes enforce that."""

    def check_nodes() -> None:
        for node in status_report.gather(nodes.addresses)["nodes"]:
            if node.get("reserved_for", user) != user:
                raise CommandFailed(f"node {node['node_id']} has not stopped serving clients")

    _change_users(operator, "RESERVE", user)
    through_elections(check_nodes, timeout_s=_KNOWN_S)


@contextmanager
def _awaiting_release(nodes: Nodes, user: str, password: bytes) -> Iterator[None]:
    """After the block has deleted the user, wait until the reachable nodes serve all clients.

    Only that user's password is sure to be valid, so the connections are made before.
    """
    with ExitStack() as stack:
        login = Credentials(user, password, mine.context)
        connections = []
        for where in nodes.addresses.values():
            with suppress(EraftError):
                connection = admin.Connection(where, answer_s=status_report.STATUS_S, login=login)
                connections.append(stack.enter_context(connection))
        yield
        deadline_s = time.monotonic() + _KNOWN_S
        for connection in connections:
            with suppress(EraftError):  # a node that refuses the user knows of the deletion
                while connection.json("STATUS")["reserved_for"] and time.monotonic() < deadline_s:
                    time.sleep(0.01)


def logged_in(where: str, user: str, password: bytes) -> admin.Connection:
    """Return a connection to a node, once it knows the new user."""
    connect = partial(admin.Connection, where, login=Credentials(user, password, mine.context))
    return through_elections(connect, timeout_s=_KNOWN_S, retried=admin.Refused)


def _count_keys(nodes: Nodes) -> int:
    """Return how many keys there are; CommandFailed if a group cannot tell, even after a while."""
    gather = partial(status_report.gather, nodes.addresses, count_keys=True)
    return sum(it["keys"] for it in through_elections(lambda: _served_groups(gather())))


def _fenced_databases(nodes: Nodes) -> Iterator[int]:
    """Yield the databases that are being restored. Only their leaders know that without delay."""
    if nodes.ask("STATUS", "TABLE").get("protocol", 1) < features.FENCES:
        return
    report = status_report.gather(nodes.addresses, count_keys=True)
    addresses = {it["node_id"]: it.get("asked") for it in report["nodes"]}
    for group in _served_groups(report):
        usage = admin.ask(addresses[group["leader"]], "STATUS", "USAGE")
        yield from (it for it in usage["restoring"] if it in group["databases"])


def _served_groups(report: status_report.Status) -> list[status_report.Status]:
    groups = [it for it in report["groups"] if it["gid"] != METASERVER_GID and not it["empty"]]
    # A new leader may not have applied all writes before it serves.
    if silent := [it["gid"] for it in groups if not it["serving"] or it["keys"] is None]:
        raise CommandFailed(
            f"cannot check that the cluster is empty: group {silent[0]} has no leader"
        )
    return groups


def _delete_keys(nodes: Nodes, sender: CommandSender) -> None:
    report = status_report.gather(nodes.addresses)
    kind = "client" if mine.context is None else "client_tls"
    leaders = {group["leader"] for group in report["groups"] if group["gid"] != METASERVER_GID}
    for node in report["nodes"]:
        if node["node_id"] in leaders:
            sender.flush(node[kind])


def restore(
    nodes: Nodes,
    scope: Scope,
    batches: Iterable[list[Command]],
    users: Callable[[], Accounts | None] = lambda: None,
) -> None:
    """Load the keys, and then the users; the cluster is open for all when this returns."""
    with _reserved(nodes, scope) as (sender, operator):
        sender.offsets_ms = clock_offsets.by_bucket(nodes)
        for commands in batches:
            sender.send(commands)
        if (in_backup := users()) is not None:
            accounts, settings, libraries = announce(nodes, in_backup)
            for library in libraries:
                through_elections(partial(sender.call, "FUNCTION", "DELETE", library))
            for name in settings:
                # `_restore_accounts` skips default values, so the old sizes are cleared here.
                if name in _SIZES:
                    through_elections(partial(sender.call, "CONFIG", "SET", name, ""))
            _restore_accounts(accounts, sender, operator)


def abandon_matching(nodes: Nodes, selection: Selection) -> bool:
    """End an interrupted restore of some keys; return whether its keys had to be deleted."""
    only = group_copies.copy_accounts(nodes).only
    if not only:
        raise CommandFailed("the cluster has no unfinished restore")
    scope = matching(nodes, selection, replaces=True)
    if only.startswith(_CHECK_USER):  # it has changed nothing
        scope = scope._replace(user=_CHECK_USER + "end-", clear=lambda *_: None)
    with group_copies.moves_held(nodes), _reserved(nodes, scope):
        return not only.startswith(_CHECK_USER)


def check_settings(nodes: Nodes, restored: Accounts) -> None:
    """Refuse a backup with a setting that the cluster takes only after `eraft upgrade finish`."""
    protocol = nodes.ask("STATUS", "TABLE").get("protocol", 1)
    for name, it in CLUSTER_SETTINGS.items():
        value = getattr(restored, it.attribute)
        # `formerly` is the behaviour that a cluster has anyway, before it knows the setting.
        if value not in (it.default, it.formerly) and it.lacks(value, protocol):
            raise CommandFailed(
                f'the cluster does not support the backup\'s {name.decode()} "{shown(value)}":'
                " upgrade all nodes, and run `eraft upgrade finish`"
            )


class Replacement(NamedTuple):
    """The users, functions and settings to restore, and what of the cluster's own has to go."""

    accounts: Accounts
    settings: list[bytes]
    libraries: list[bytes]


def announce(nodes: Nodes, in_backup: Accounts) -> Replacement:
    """Say what the cluster keeps against a backup, and which settings and libraries it loses."""
    own = group_copies.copy_accounts(nodes)
    restored, notes = protection.preserved(in_backup, own)
    replaced = []
    for name, it in CLUSTER_SETTINGS.items():
        old, new = getattr(own, it.attribute), getattr(restored, it.attribute)
        if old not in (it.default, new) and (new != it.default or name in _SIZES):
            replaced.append(name)
            change = f'{name.decode()} from "{shown(old)}" to "{shown(new)}"'
            notes.append(f"the backup changes {change}")
    libraries = [it.name.encode("latin-1") for it in clashing(own.libraries, restored.libraries)]
    notes += (f"the backup replaces the function library {quoting.shown(it)}" for it in libraries)
    for note in notes:
        progress_line.clear()
        print(f"eraft: {note}", file=sys.stderr)
    return Replacement(restored, replaced, libraries)


def _restore_accounts(
    accounts: Accounts, sender: CommandSender, operator: admin.Connection
) -> None:
    for library in accounts.libraries:
        sender.load_library(library.code.encode("latin-1"))
    for it in CLUSTER_SETTINGS.values():
        if (value := getattr(accounts, it.attribute)) != it.default:
            through_elections(partial(sender.call, "CONFIG", "SET", it.name.decode(), shown(value)))
    # The password of `default` comes last: the operator may need it for a rerun.
    for name, user in sorted(accounts.users.items(), key=lambda it: it[0] == DEFAULT):
        _change_users(operator, "SETUSER", name.encode("latin-1"), *_rules(user))


def _rules(user: User) -> list[bytes]:
    rules = (
        "reset",
        "on" if user.enabled else "off",
        *(("nopass",) if user.any_password else ()),
        *(f"#{digest}" for digest in user.passwords),
        *user.keys,
        *user.channels,
        *user.commands,
    )
    return [rule.encode("latin-1") for rule in rules]
