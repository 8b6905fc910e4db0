"""AUTH and the subcommands of ACL, by which clients log in and operators change users.

The metaserver keeps the users, so they are the same on all nodes. A command reads this node's copy
(`auth/authenticator.py`), and sends a change to the metaserver (`accounts_change.py`). Only ACL LOG
is about one node.
"""

from __future__ import annotations

from typing import Any, Final

from eraft._impl import resp
from eraft.errors import ConfigError, ProtocolError
from eraft.metaserver.operations import DeleteUsers, SetUser
from eraft.metaserver.users import DEFAULT, check_blanks, read_rules
from eraft.node.auth.authenticator import NO_PASSWORD
from eraft.node.commands.accounts_change import change, change_all, refused
from eraft.node.commands.client_subcommands import describe
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.commands.error_texts import error, misused
from eraft.node.commands.persistence import Persistence, changes_to
from eraft.node.session.session import Session
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CATEGORIES, COMMANDS, CommandGroup, in_order
from eraft.shardkv.errors import NOT_AN_INTEGER, SYNTAX_ERROR, parse_int
from eraft.shardkv.permissions import check_command_rules

_acl = CommandGroup("server", flags="noscript loading stale")
_acl.container("ACL", "6.0.0", "users", help_since="6.0.0")
_connection = CommandGroup("connection", "connection")

WRONG_PASSWORD: Final = resp.ReplyError(
    b"WRONGPASS invalid username-password pair or user is disabled."
)
_NOT_NEEDED: Final = resp.ReplyError(
    b"ERR AUTH <password> called without any password configured for the default user."
    b" Are you sure your configuration is correct?"
)
_NO_NAME: Final = resp.ReplyError(b"ERR Usernames can't be empty")
_OF_FILE: Final = {
    "flags": "admin",
    "differs": "These commands work only in [`eraft dev`](dev.md#users), which can have an ACL"
    " file. A cluster needs no such file, because it stores every change of its users itself.",
}
_BITS: Final = range(1, 4097)
_BAD_BITS: Final = resp.ReplyError(
    b"ERR ACL GENPASS argument must be the number of bits for the output password, a positive"
    b" number up to 4096"
)


def log_in(
    context: ServerContext, session: Session, name: bytes, password: bytes
) -> resp.ReplyError | None:
    """Authenticate a connection as a user; return the error if that is refused, otherwise None."""
    authenticator = context.authenticator
    # This node has no copy of the users yet.
    if not authenticator.accounts:
        return authenticator.refusal()
    account = authenticator.authenticate(name, password, (session.addr, session.laddr))
    if account is None:
        known = authenticator.accounts.get(name)
        if known is not None and known.user.is_open:
            return NO_PASSWORD  # only local clients may use this user, whatever the password
        authenticator.denials.add(b"auth", b"AUTH", name, lambda: describe(context, session))
        return WRONG_PASSWORD
    session.account = account
    return None


@_connection.local(
    "AUTH [username] password",
    "1.0.0",
    "Says who the client is",
    flags="noscript loading stale fast no_auth allow_busy",
)
def _auth(context: ServerContext, session: Session, args: Args) -> Any:
    if len(args) > 3:
        return SYNTAX_ERROR
    name = args[1] if len(args) == 3 else DEFAULT.encode()
    account = context.authenticator.accounts.get(name)
    if len(args) == 2 and account is not None and account.user.any_password:
        return _NOT_NEEDED
    return log_in(context, session, name, args[-1]) or resp.OK


@_acl.local("ACL WHOAMI", "6.0.0", "Returns the connection's user")
def _whoami(_context: ServerContext, session: Session, _args: Args) -> Any:
    return session.user


# Users


@_acl.local(
    "ACL SETUSER username [rule [rule ...]]",
    "6.0.0",
    "Makes or changes a user",
    flags="admin",
    differs="eraft has no selectors. It accepts rules about commands that only Redis or Valkey"
    " has.",
)
def _setuser(context: ServerContext, _session: Session, args: Args) -> Any:
    name = args[2].decode("latin-1")
    if not name:
        return _NO_NAME
    rules = read_rules(filter(None, args[3:]))  # an empty rule changes nothing
    try:
        check_blanks(name, rules)
        check_command_rules(rules)
    except ProtocolError as refusal:
        return refused(str(refusal))
    return change(context, SetUser(name, rules), lambda _: resp.OK)


@_acl.local("ACL DELUSER username [username ...]", "6.0.0", "Removes users", flags="admin")
def _deluser(context: ServerContext, _session: Session, args: Args) -> Any:
    names = tuple(arg.decode("latin-1") for arg in args[2:] if arg)  # no user has an empty name
    return change(context, DeleteUsers(names), lambda answer: answer["removed"])


@_acl.local("ACL GETUSER username", "6.0.0", "Returns what a user may do", flags="admin")
def _getuser(context: ServerContext, _session: Session, args: Args) -> Any:
    account = context.authenticator.accounts.get(args[2])
    if account is None:
        return None
    user = account.user
    flags = [b"on" if user.enabled else b"off"] + ([b"nopass"] if user.any_password else [])
    return {
        b"flags": flags,
        b"passwords": [digest.encode() for digest in user.passwords],
        b"commands": _joined(user.commands),
        b"keys": _joined(user.merged_keys),
        b"channels": _joined(user.channels),
        b"selectors": [],
    }


def _joined(rules: tuple[str, ...]) -> bytes:
    return " ".join(rules).encode("latin-1")


@_acl.local("ACL LIST", "6.0.0", "Returns all users as rules", flags="admin")
def _list(context: ServerContext, _session: Session, _args: Args) -> Any:
    """Return for each user the rules that define it."""
    lines = []
    for name, account in sorted(context.authenticator.accounts.items()):
        user = account.user
        every_channel = user.channels == ("&*",)
        rules = (
            "on" if user.enabled else "off",
            *(("nopass",) if user.any_password else ()),
            *(f"#{digest}" for digest in user.passwords),
            *user.merged_keys,
            *(() if every_channel else ("resetchannels",)),
            *user.channels,
            *user.commands,
        )
        lines.append(b"user %b %b" % (name, _joined(rules)))
    return lines


@_acl.local("ACL USERS", "6.0.0", "Returns the names of all users", flags="admin")
def _users(context: ServerContext, _session: Session, _args: Args) -> Any:
    return sorted(context.authenticator.accounts)


# Permissions


@_acl.local("ACL CAT [categoryname]", "6.0.0", "Lists categories or commands")
def _cat(_context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) == 2:
        return [name.encode() for name in CATEGORIES]
    if len(args) > 3:
        return misused(args)
    wanted = args[2].lower().decode("latin-1")
    if wanted not in CATEGORIES:
        return error(b"Unknown category '%b'", args[2])
    return [spec.name.lower() for spec in in_order() if wanted in spec.categories]


@_acl.local(
    "ACL DRYRUN username command [arg [arg ...]]",
    "7.0.0",
    "Tells whether a user may call a command",
    flags="admin",
)
def _dryrun(context: ServerContext, _session: Session, args: Args) -> Any:
    account = context.authenticator.accounts.get(args[2])
    if account is None:
        return error(b"User '%b' not found", args[2])
    command = args[3:]
    if command[0].upper() not in COMMANDS:
        return error(b"Command '%b' not found", command[0])
    try:
        spec = validation.lookup(command)
    except validation.CommandError as refusal:
        return refusal.reply
    denied = account.permissions.authorize(spec, command)
    if denied is None:
        return resp.OK
    action = b"run" if denied.reason == b"command" else b"access"
    return b"This user has no permissions to %b the '%b' %b" % (
        action,
        denied.subject,
        denied.reason,
    )


@_acl.local("ACL GENPASS [bits:int]", "6.0.0", "Returns a random password")
def _genpass(context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) > 3:
        return misused(args)
    bits = parse_int(args[2]) if len(args) > 2 else 256
    if bits is None:
        return NOT_AN_INTEGER
    if bits not in _BITS:
        return _BAD_BITS
    digits = (bits + 3) // 4
    return b"%0*x" % (digits, context.random.getrandbits(4 * digits))


@_acl.local(
    "ACL LOG [count:int|RESET]",
    "6.0.0",
    "Returns what was refused lately",
    flags="admin",
    differs="Each node has a log of its own.",
)
def _log(context: ServerContext, _session: Session, args: Args) -> Any:
    denials = context.authenticator.denials
    if len(args) == 3 and args[2].upper() == b"RESET":
        denials.clear()
        return resp.OK
    count = parse_int(args[2]) if len(args) > 2 else 10
    if len(args) > 3:
        return misused(args)
    if count is None:
        return NOT_AN_INTEGER
    return [
        {
            b"count": denial.count,
            b"reason": denial.reason,
            b"context": denial.context,
            b"object": denial.subject,
            b"username": denial.user,
            b"age-seconds": b"%.3f" % (context.turn.now_s - denial.last_s),
            b"client-info": denial.client.removesuffix(b"\n"),
        }
        for denial, _ in zip(denials, range(max(count, 0)), strict=False)
    ]


# The file of users


@_acl.local("ACL SAVE", "6.0.0", "Writes all users to the `aclfile`", **_OF_FILE)
def _save(context: ServerContext, session: Session, args: Args) -> Any:
    if (file := context.persistence.acl_file) is None:
        return _no_file(context.persistence)
    try:
        file.save(_list(context, session, args))
    except ConfigError as why:
        return refused(f"the users are not saved: {why}")
    return resp.OK


@_acl.local("ACL LOAD", "6.0.0", "Replaces all users by those of the `aclfile`", **_OF_FILE)
def _load(context: ServerContext, _session: Session, _args: Args) -> Any:
    if (file := context.persistence.acl_file) is None:
        return _no_file(context.persistence)
    try:
        operations = changes_to(file.load(), context.authenticator.copy.users)
    except ConfigError as why:
        return refused(f"the users stay as they are: {why}")
    if not operations:
        return resp.OK
    # Nothing is left to wait for after the last change, so the final `Later` answers at once.
    return change_all(context, operations, lambda _: Later(lambda answer: answer(resp.OK)))


def _no_file(persistence: Persistence) -> resp.ReplyError:
    """Return the error for a node without an ACL file, which says what becomes of its users."""
    if persistence.declares_users:
        fate = "each start takes the users from `requirepass` and `user`, so give `aclfile` instead"
    elif persistence.is_temporary:
        fate = "the users are temporary, as the data is, so give `aclfile`"
    else:
        fate = "the metaserver keeps the users, durably"
    return refused(f"there is no ACL file: {fate}")
