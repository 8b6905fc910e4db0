"""ACL users, by the rules of Redis, and the record that stores them.

That record is `Accounts`. It also has the function libraries and the cluster's settings. The state
machine keeps it in one row, apart from the config table, because everybody may read the table and
all its versions are kept. This file only stores the rules of users. `node/auth/` and
`shardkv/permissions.py` enforce them.

Clients send texts as bytes, but JSON has only strings. So each byte is stored as one character
(Latin-1).
"""

import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Annotated, Any, Final

import orjson

from eraft import limits, schema
from eraft.errors import ProtocolError, TooManyAccounts
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS, ClusterSettings
from eraft.metaserver.libraries import Libraries, LibraryRecord, Text, joined

DEFAULT: Final = "default"
"""The user of a client that has not logged in. It cannot be removed."""

_ALL: Final = "+@all"
_NONE: Final = "-@all"
_HASH = re.compile(r"[0-9a-f]{64}")
_BLANK: Final = re.compile(r"[\s\0]", re.ASCII)
"""The characters that Redis allows neither in a user's name nor in a pattern."""
_BAD_HASH: Final = (
    "The password hash must be exactly 64 characters and contain only lowercase hexadecimal"
    " characters"
)


def read_texts(value: object, where: str) -> tuple[str, ...]:
    """Return a JSON array of non-empty strings whose characters are all in Latin-1."""
    # Each string has at least one byte, so the limit on a user's bytes also bounds their number.
    found = schema.sequence(value, where, limits.USER_SIZE_BYTES)
    for item in found:
        if not isinstance(item, str) or not item or max(item) > "\xff":
            raise ProtocolError(f"{where}: must be strings of bytes, not {schema.short(item)}")
    return tuple(found)


Texts = Annotated[tuple[str, ...], read_texts]


def read_rules(words: Iterable[bytes]) -> tuple[str, ...]:
    """Return the rules of ACL SETUSER as the metaserver takes them, with digests for passwords.

    Valkey's `alldbs` is dropped: every user may use all databases, and earlier releases refuse the
    rule.
    """
    return tuple(_read_rule(word) for word in words if word.lower() != b"alldbs")


def _read_rule(word: bytes) -> str:
    """Return a rule as text. `>password` becomes `#digest`, and `<password` becomes `!digest`."""
    if word[:1] in (b">", b"<"):
        return ("#" if word[:1] == b">" else "!") + hashlib.sha256(word[1:]).hexdigest()
    return word.decode("latin-1")


class RuleError(ProtocolError):
    """A rule that cannot be applied to a user."""

    def __init__(self, rule: str, why: str) -> None:
        super().__init__(f"Error in ACL SETUSER modifier '{rule}': {why}")


def check_blanks(name: str, rules: Iterable[str]) -> None:
    """Raise ProtocolError if a name or a pattern has white space or a null character.

    ACL LIST and ACL files separate their words by white space. Logs and backups of earlier releases
    may have such users, so this check belongs to the admission of a change, not to its execution.
    """
    if _BLANK.search(name):
        raise ProtocolError("Usernames can't contain spaces or null characters")
    for rule in rules:
        if rule.startswith(("~", "%", "&")) and _BLANK.search(rule):
            raise RuleError(rule.partition("\0")[0], "Syntax error")


@dataclass(slots=True, frozen=True)
class User:
    """A user's credentials and permissions. A new user has no permissions."""

    enabled: bool = False
    any_password: bool = False
    """Whether the user needs no password, and any password is accepted."""
    passwords: Texts = ()
    """The SHA-256 digests of the passwords."""
    commands: Texts = (_NONE,)
    """Rules such as +get, -config|set and +@read; the last one about a command counts."""
    keys: Texts = ()
    """Patterns of keys: ~pattern, or %R~pattern and %W~pattern for reading or writing alone."""
    channels: Texts = ()
    """Patterns of channels, each behind its `&`."""

    @property
    def is_open(self) -> bool:
        """Whether the user lets clients in without a password."""
        return self.enabled and self.any_password

    @property
    def merged_keys(self) -> tuple[str, ...]:
        """The key rules that count, one for each pattern: %R~k and %W~k together are ~k.

        `keys` stays unmerged, because replicas of all releases have to store the same row.
        """
        access_of: dict[str, str] = {}
        for rule in self.keys:
            access, _, pattern = rule.partition("~")
            # `access` is "%R", "%W", or "" for both. Two different ones add up to both.
            access_of[pattern] = access if access_of.get(pattern, access) == access else ""
        return tuple(f"{access}~{pattern}" for pattern, access in access_of.items())

    def changed(self, rules: Iterable[str]) -> "User":
        """Return the user after these rules of ACL SETUSER; RuleError names a wrong one."""
        user = self
        for rule in rules:
            user = _changed(user, rule)
        if len(schema.dumps(user)) > limits.USER_SIZE_BYTES:
            raise TooManyAccounts(f"a user has rules of at most {limits.USER_SIZE_BYTES} bytes")
        return user


_USER = schema.Codec(User)


def _changed(user: User, rule: str) -> User:
    found = _WORDS.get(rule.lower())
    if found is not None:
        return replace(user, **found)
    sign = rule[:1]
    rest = rule[1:]
    if sign in ("+", "-") and rest:
        return replace(user, commands=_with_command(user.commands, sign, rest.lower()))
    if sign == "#":
        _check_hash(rule, rest)
        passwords = (*(it for it in user.passwords if it != rest), rest)
        return replace(user, any_password=False, passwords=passwords)
    if sign == "!":
        _check_hash(rule, rest)
        if rest not in user.passwords:
            raise RuleError(
                rule, "The password you are trying to remove from the user does not exist"
            )
        return replace(user, passwords=tuple(it for it in user.passwords if it != rest))
    if sign in ("~", "%"):
        return replace(user, keys=_with_pattern(user.keys, rule, _key_rule(rule), "~*"))
    if sign == "&":
        return replace(user, channels=_with_pattern(user.channels, rule, rule, "&*"))
    if rule.startswith("("):
        raise RuleError(rule, "Selectors are not supported: make a user for each of them")
    raise RuleError(rule, "Syntax error")


_WORDS: Final[Mapping[str, dict[str, Any]]] = {
    "on": {"enabled": True},
    "off": {"enabled": False},
    "nopass": {"any_password": True, "passwords": ()},
    "resetpass": {"any_password": False, "passwords": ()},
    "allkeys": {"keys": ("~*",)},
    "~*": {"keys": ("~*",)},
    "%rw~*": {"keys": ("~*",)},
    "resetkeys": {"keys": ()},
    "allchannels": {"channels": ("&*",)},
    "&*": {"channels": ("&*",)},
    "resetchannels": {"channels": ()},
    "allcommands": {"commands": (_ALL,)},
    _ALL: {"commands": (_ALL,)},
    "nocommands": {"commands": (_NONE,)},
    _NONE: {"commands": (_NONE,)},
    "reset": {item: getattr(User(), item) for item in User.__slots__},
    # There is nothing to sanitize, and there are no selectors to clear.
    "sanitize-payload": {},
    "skip-sanitize-payload": {},
    "clearselectors": {},
}
"""The rules that are a fixed word, each with the fields of `User` that it sets."""


def _check_hash(rule: str, digest: str) -> None:
    if not _HASH.fullmatch(digest):
        raise RuleError(rule, _BAD_HASH)


def _with_command(rules: tuple[str, ...], sign: str, name: str) -> tuple[str, ...]:
    """Add a rule about a command or category. Drop earlier rules about it and its subcommands."""
    kept = (it for it in rules if it[1:] != name and not it[1:].startswith(name + "|"))
    return (*kept, sign + name)


def _key_rule(rule: str) -> str:
    """Return a rule about keys in its stored form: `%RW~k` becomes `~k`."""
    if rule.startswith("~"):
        return rule
    access, found, pattern = rule[1:].partition("~")
    if not found or access.upper() not in ("R", "W", "RW", "WR"):
        raise RuleError(rule, "Syntax error")
    return f"~{pattern}" if len(access) == 2 else f"%{access.upper()}~{pattern}"


def _with_pattern(rules: tuple[str, ...], rule: str, kept: str, every: str) -> tuple[str, ...]:
    """Add a pattern of keys or channels.

    `rule` is the client's text, `kept` is its stored form, and `every` is the pattern that matches
    everything.
    """
    if every in rules:
        flag, listed = ("keys", "patterns") if every == "~*" else ("channels", "channels")
        raise RuleError(
            rule,
            f"Adding a pattern after the * pattern (or the 'all{flag}' flag) is not valid and"
            f" does not have any effect. Try 'reset{flag}' to start with an empty list of"
            f" {listed}",
        )
    return rules if kept in rules else (*rules, kept)


FIRST_USER: Final = User(True, True, (), (_ALL,), ("~*",), ("&*",))
"""The default user of a new cluster. It needs no password, and may do everything."""


def _read_users(value: object, where: str) -> dict[str, User]:
    users = schema.mapping(value, where)
    if DEFAULT not in users:
        raise ProtocolError("users: there is no user 'default'")
    return {name: _USER.read(it, f"user {schema.short(name)}") for name, it in users.items()}


@dataclass(slots=True, frozen=True)
class Accounts(ClusterSettings):
    """All users, function libraries and settings. A new cluster lets everybody in."""

    revision: int = 0
    """The number of changes to this record."""
    only: str = ""
    """The one user whose clients are let in while a backup is restored, "" for all."""
    users: Annotated[Mapping[str, User], _read_users] = field(
        default_factory=lambda: {DEFAULT: FIRST_USER}
    )
    libraries: Annotated[Libraries, schema.Since(2)] = ()
    """The function libraries, in the order of their names."""
    deleted_library: Annotated[Text, schema.Since(2)] = ""
    """The library that was deleted last, unless others have been loaded since."""

    def with_user(self, name: str, rules: Iterable[str]) -> "Accounts":
        """Return the accounts after ACL SETUSER; ProtocolError says why that is refused."""
        user = self.users.get(name, User()).changed(rules)
        if name not in self.users and len(self.users) >= limits.USERS:
            raise TooManyAccounts(f"there are {limits.USERS} users, and can be no more")
        users = dict(sorted({**self.users, name: user}.items()))
        changed = replace(self, revision=self.revision + 1, users=users)
        without_libraries = replace(changed, libraries=(), deleted_library="")
        if len(without_libraries.to_json()) > limits.USERS_SIZE_BYTES:
            raise TooManyAccounts(
                f"all users have rules of {limits.USERS_SIZE_BYTES} bytes at most"
            )
        return changed

    def without(self, names: Iterable[str]) -> "Accounts":
        """Return the accounts after ACL DELUSER.

        If the cluster was reserved for one of the users, all others are let in again.
        """
        gone = set(names)
        if DEFAULT in gone:
            raise ProtocolError("The 'default' user cannot be removed")
        left = {name: user for name, user in self.users.items() if name not in gone}
        if len(left) == len(self.users):
            return self
        only = "" if self.only in gone else self.only
        return replace(self, revision=self.revision + 1, users=left, only=only)

    def reserved_for(self, name: str) -> "Accounts":
        """Return the accounts when only this user's clients are let in, or all for ""."""
        if name and name not in self.users:
            raise ProtocolError(f"there is no user {schema.short(name)}")
        return replace(self, revision=self.revision + 1, only=name)

    def with_libraries(
        self, new: Iterable[LibraryRecord], *, replaces: bool, alone: bool
    ) -> "Accounts":
        """Return the accounts with new libraries, `alone` or beside those that there are."""
        libraries = joined(() if alone else self.libraries, new, replaces=replaces)
        if libraries == self.libraries:
            return self
        return replace(self, revision=self.revision + 1, libraries=libraries, deleted_library="")

    def without_library(self, name: str) -> "Accounts":
        """Return the accounts without a library.

        It may be deleted twice: clients of clusters send the command to every node.
        """
        left = tuple(library for library in self.libraries if library.name != name)
        if left == self.libraries:
            if name and name == self.deleted_library:
                return self
            raise ProtocolError("Library not found")
        return replace(self, revision=self.revision + 1, libraries=left, deleted_library=name)

    def to_dict(self) -> dict[str, Any]:
        """Return the parsed JSON form."""
        form: dict[str, Any] = orjson.loads(self.to_json())
        return form

    def to_json(self) -> bytes:
        """Return the JSON form; equal values give equal bytes."""
        return schema.dumps(self)

    @staticmethod
    def from_dict(value: object) -> "Accounts":
        """Return the accounts in a parsed JSON form; ProtocolError says what is wrong where."""
        return _ACCOUNTS.read(value, "users")

    @staticmethod
    def from_json(body: bytes) -> "Accounts":
        """Return `from_dict` of JSON text."""
        return Accounts.from_dict(schema.document(body, "users"))


_SETTING_FIELDS = {
    it.attribute: Annotated[it.annotation, schema.Since(it.protocol)]
    for it in CLUSTER_SETTINGS.values()
}
"""For the codec: the type and the first protocol version of each field from `ClusterSettings`."""
_ACCOUNTS = schema.Codec(Accounts, **_SETTING_FIELDS)
