"""The users that Redis's directives `requirepass`, `user` and `aclfile` declare for `eraft dev`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from eraft.errors import ConfigError, ProtocolError
from eraft.metaserver.users import DEFAULT, Accounts, User, check_blanks, read_rules
from eraft.node.commands.persistence import Users
from eraft.shardkv.permissions import check_command_rules
from eraft.tools.dev import conf_file
from eraft.tools.dev.directives import Directive, Report, directive_of
from eraft.tools.dev.redis_settings import RedisSettings
from eraft.tools.failures import restated
from eraft.tools.files.replacing import replace_file


def only_default(password: bytes) -> Users:
    """Return the users of a Redis that has only this `requirepass`."""
    login = b">" + password if password else b"nopass"
    return {DEFAULT: read_rules([b"on", login, b"~*", b"&*", b"+@all"])}


def read(settings: RedisSettings, report: Report) -> Users | None:
    """Return all users, None if the settings say nothing about users.

    `default` is missing if they say nothing about that user, which then keeps its stored rules.
    """
    required = settings.last.get("requirepass")
    file = settings.path("aclfile")
    if not (required or file or settings.users):
        return None
    if required and not required.values[0]:
        report.remark("requirepass", "the password is empty, so none is required")
    if file and settings.users:
        report.refuse(settings.users[0], "aclfile is given too: move this line into that file")
    lines = _lines(file, settings.last["aclfile"], report) if file else settings.users
    return _with_default(settings, lines, report)


@dataclass(slots=True, frozen=True)
class ConfiguredAclFile:
    """The node's `AclFile`: ACL LOAD and ACL SAVE on the file that `aclfile` names."""

    settings: RedisSettings

    def load(self) -> Users:
        report = Report()
        users = read(self.settings, report)
        report.check("the aclfile is wrong:")
        assert users is not None, "the settings name a file"
        # As in Redis, ACL LOAD resets a `default` that the file leaves out.
        return {**only_default(b""), **users}

    def save(self, lines: Sequence[bytes]) -> None:
        path = self.settings.path("aclfile")
        report = Report()
        if any(line.split() != line.split(b" ") or b"\0" in line for line in lines):
            raise ConfigError("no aclfile can have a name or a pattern with such a character")
        _with_default(self.settings, (directive_of(it.split(), path) for it in lines), report)
        report.check("the next start would refuse them:")
        with restated(OSError, ConfigError, str(path)):
            replace_file(Path(path), b"".join(line + b"\n" for line in lines), 0o600)


def _with_default(settings: RedisSettings, lines: Iterable[Directive], report: Report) -> Users:
    """Return the users of these lines, and the `default` of a `requirepass` unless they have it."""
    required = settings.last.get("requirepass")
    password = required.values[0] if required else b""
    # This rule is put before the rules of each user.
    first = (b"allchannels",) if settings.get("acl-pubsub-default") == "allchannels" else ()
    declared = _declared([*lines], first, report)
    if required and password and DEFAULT in declared and not _takes(declared[DEFAULT], password):
        report.refuse(
            required, "the rules of `user default` do not include this password: remove one"
        )
    return {**only_default(password), **declared} if required else declared


def _lines(path: str, named_by: Directive, report: Report) -> Iterator[Directive]:
    for where, line in conf_file.lines_of(path, named_by.where, report):
        directive = directive_of(line.split(), where)  # Redis knows no quotes in this file
        if directive.name == "user":
            yield directive
        else:
            report.refuse_at(where, "each line of an aclfile has the form `user NAME RULE...`")


def _declared(lines: Sequence[Directive], first: tuple[bytes, ...], report: Report) -> Users:
    users: dict[str, tuple[str, ...]] = {}
    accounts = Accounts()
    for line in lines:
        name = b"".join(line.values[:1]).decode("latin-1")
        words = [it for it in line.values[1:] if it]
        try:
            if not name or name in users:
                raise ProtocolError("give each user one line, and a name")
            _check_rules(words)
            users[name] = read_rules([*first, *words])
            check_blanks(name, users[name])
            accounts = accounts.with_user(name, ("reset", *users[name]))  # for the limits
        except ProtocolError as error:
            users.pop(name, None)
            report.refuse(line, str(error))
    return users


def _check_rules(words: Sequence[bytes]) -> None:
    """Raise ProtocolError for a wrong rule. It may be a password, so only its position is shown."""
    user = User()
    for position, word in enumerate(words, 1):
        rules = read_rules([word])
        try:
            check_command_rules(rules)
            user = user.changed(rules)
        except ProtocolError as error:
            why = str(error).rpartition(f"'{rules[0]}': ")[2]
            raise ProtocolError(f"fix rule {position} after the user's name: {why}") from None


def _takes(rules: tuple[str, ...], password: bytes) -> bool:
    """Return whether a user with these rules has this password, or is disabled."""
    user = User().changed(rules)
    # `read_rules` turns `>password` into `#digest`, and a user stores the digests.
    return not user.enabled or read_rules([b">" + password])[0][1:] in user.passwords
