"""ACL permissions: the commands, keys and channels that a user may use, by Redis 7.0's rules.

`Permissions` compiles the rules of one user. The node authorizes a command when it admits it, never
when it applies it. The compiled parser admits common commands by itself, so it gets a table of what
the user may certainly do. All that the table does not allow goes to `Permissions.authorize`.
"""

from __future__ import annotations

import re
from array import array
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from eraft import features, limits
from eraft._impl import resp
from eraft.fast_syntax import FAST_ARGS, PATTERN_ELEMENTS, READ, WRITE, KeyPattern
from eraft.metaserver.users import RuleError, User
from eraft.shardkv import pubsub
from eraft.shardkv.command_table import redis_names
from eraft.shardkv.command_table.bounded import ONE_VALUE
from eraft.shardkv.command_table.fast_commands import fast_path_commands
from eraft.shardkv.command_table.inspection import CACHED_TABLES, inspectors
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CATEGORIES, CommandSpec, KeyUse
from eraft.shardkv.command_table.validation import keys_with_use
from eraft.shardkv.errors import CommandError
from eraft.shardkv.glob_patterns import Pattern, automaton_of
from eraft.shardkv.tickets.returns import PLAIN_POPS

# The parser matches at most this many of a user's key patterns, besides those like `~prefix*`.
FAST_PATTERNS = 8
# The parser matches keys of at most this size against them. Longer keys take the slow path.
FAST_PATTERN_KEY_BYTES = 1 * limits.KIB
_LITERAL_AND_REST = re.compile(rb"([^*?\[\\]*)(.*)", re.DOTALL)
_NO_KEY: Final = resp.ReplyError(
    b"NOPERM this user has no permissions to access one of the keys used as arguments"
)
_NO_CHANNEL: Final = resp.ReplyError(
    b"NOPERM this user has no permissions to access one of the channels used as arguments"
)
_NO_COMMAND: Final = b"NOPERM this user has no permissions to run the '%b' command"
_WRITING: Final = frozenset(("insert", "update", "delete"))
"""The effects on a key for which a user has to have the right to write it."""

_ON_CHANNELS: Final = frozenset(
    (b"PUBLISH", b"SPUBLISH", b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE")
)
_MATCH_BYTES: Final = 20
"""The fixed cost of comparing one key with one pattern, expressed in bytes of the key."""


class Denied(NamedTuple):
    """Why a user may not call a command: because of its name, a key or a channel."""

    reason: bytes
    """`command`, `key` or `channel`."""
    subject: bytes
    """The name of the command, the key or the channel."""

    @property
    def reply(self) -> resp.ReplyError:
        """The error that tells the client."""
        if self.reason == b"key":
            return _NO_KEY
        if self.reason == b"channel":
            return _NO_CHANNEL
        return resp.ReplyError(_NO_COMMAND % self.subject)


class _KeyRule(NamedTuple):
    pattern: Pattern
    rights: int
    prefix: bytes
    """The pattern up to its first special character."""
    rest: bytes
    """The pattern from that character on."""

    @property
    def is_prefix(self) -> bool:
        """Whether it allows everything on the keys that begin with the prefix."""
        return self.rights == READ | WRITE and self.rest == b"*"


@lru_cache(CACHED_TABLES)
def table_of(
    names: frozenset[bytes],
    allowed: frozenset[bytes],
    prefixes: tuple[bytes, ...],
    patterns: tuple[KeyPattern, ...],
    protocol: int,
) -> resp.CommandTable:
    """Return the parser's table of the commands `names`. Users with the same rules share it.

    `allowed` has all commands of the user, which tells whether the parser may admit MULTI, EXEC and
    ERAFT.ONCE. A key passes if it has one of the `prefixes`, or matches one of the `patterns`.
    """
    fast = [it for it in fast_path_commands(protocol) if it.name in names]
    one_value = ONE_VALUE if protocol >= features.VALUE_TRANSACTIONS else None
    inspected = inspectors(names, protocol)
    return resp.CommandTable(fast, prefixes, allowed, patterns, inspected, one_value)


class Permissions:
    """The commands and keys that one user may use."""

    def __init__(self, user: User, protocol: int = 1) -> None:
        """Apply a user's rules; writes that are newer than `protocol` stay on the slow path."""
        self.commands = _allowed(user.commands)
        """The names of all commands and subcommands that the user may call."""
        self._first_args = _allowed_first_args(user.commands)
        keys = user.merged_keys
        self._keys = [_key_rule(rule) for rule in keys]
        self.every_key = "~*" in keys
        """Whether the user may read and write all keys."""
        self.reads_every_key = "%R~*" in keys
        """Whether the user has the rule that allows reading all keys."""
        self._every_channel = "&*" in user.channels
        texts = (rule[1:].encode("latin-1") for rule in user.channels)
        self._channels = {text: Pattern(text) for text in texts}
        self.unrestricted = self.commands if self.every_key else frozenset()
        """The commands that the user may call with any arguments."""
        if not self._every_channel:
            self.unrestricted -= _ON_CHANNELS
        rules = [] if self.every_key else self._keys
        self._prefixes = prefixes = tuple(rule.prefix for rule in rules if rule.is_prefix)
        patterns = tuple(_fast_patterns(rules))
        # Without any key rule that the parser can check, it admits no command by itself.
        names = self.commands if self.every_key or prefixes or patterns else frozenset()
        rest = self.commands, prefixes, patterns, protocol
        self.fast_commands = table_of(names, *rest)
        """The commands that the parser of the user's connections admits by itself."""
        self.fast_without_pops = table_of(names - PLAIN_POPS, *rest)
        """The table to use instead while even non-blocking pops, such as RPOP, take tickets. It
        lacks those pops, so that they take the slow path."""
        self.operates = all(
            spec.name in self.commands
            for spec in ALL_COMMANDS.values()
            if "admin" in spec.categories
        )
        """Whether the user is an operator, who may call every command of the category `admin`."""

    def authorize(self, spec: CommandSpec, args: list[bytes]) -> Denied | None:
        """Return why the user may not call this command, None if that is allowed."""
        if "no_auth" in spec.flags:
            return None
        if spec.name not in self.commands and not self._allows_first_arg(spec, args):
            return Denied(b"command", spec.name.lower())
        if spec.name in _ON_CHANNELS:
            # The declared function of these commands returns their channels or patterns.
            scope, names = spec.function(args)
            size_bytes = sum(map(len, names)) + _MATCH_BYTES * len(names)
            # Matching cannot pause, so a command that needs too much of it is denied.
            if not self._every_channel and size_bytes * len(self._channels) > limits.ACL_KEYS_BYTES:
                return Denied(b"channel", names[-1])
            return self.authorize_names(scope, names)
        if self.every_key:
            return None
        # The BY and GET patterns of SORT can name any key, so they need the right to read all.
        patterns = spec.key_patterns(args) if spec.key_patterns else []
        if patterns and not self.reads_every_key:
            return Denied(b"key", patterns[0])
        allowing = {use: self._rules_for(use) for use in spec.uses_of_keys(args)}
        # The same limit on matching holds for keys.
        left_bytes = limits.ACL_KEYS_BYTES
        try:
            keys = list(keys_with_use(spec, args))
        except CommandError:
            return None  # the key count is invalid, and the command itself will say so
        for key, use in keys:
            if key.startswith(self._prefixes):
                continue
            rules = allowing[use]
            left_bytes -= (len(key) + _MATCH_BYTES) * len(rules)
            if left_bytes < 0 or not any(rule.pattern.matches(key) for rule in rules):
                return Denied(b"key", key)
        return None

    def readable(self, keys: list[bytes]) -> list[bytes]:
        """Return those of the keys that the user may read."""
        if self.every_key or self.reads_every_key:
            return keys
        rules = self._rules_for(("access",))
        return [key for key in keys if any(rule.pattern.matches(key) for rule in rules)]

    def authorize_names(self, scope: pubsub.Scope, names: Iterable[bytes]) -> Denied | None:
        """Return why the user may not use these channels, or None.

        A pattern is allowed only if it is literally one of the user's patterns.
        """
        for name in () if self._every_channel else names:
            if not (name in self._channels if scope is pubsub.Scope.PATTERN else self._has(name)):
                return Denied(b"channel", name)
        return None

    def _has(self, channel: bytes) -> bool:
        return any(pattern.matches(channel) for pattern in self._channels.values())

    def _allows_first_arg(self, spec: CommandSpec, args: list[bytes]) -> bool:
        return len(args) > 1 and args[1].lower() in self._first_args.get(spec.name, ())

    def _rules_for(self, use: KeyUse) -> list[_KeyRule]:
        """Return the key rules that grant the rights which this use of a key needs."""
        needed = READ if "access" in use else 0
        if not _WRITING.isdisjoint(use):
            needed |= WRITE
        return [it for it in self._keys if it.rights & needed == needed]


def _allowed(rules: Iterable[str]) -> frozenset[bytes]:
    """Return the commands that these rules allow. A later rule overrides an earlier one.

    Rules about commands that this version does not know have no effect.
    """
    allowed: set[bytes] = set()
    for rule in rules:
        names = _named(rule[1:])
        allowed = allowed | names if rule[0] == "+" else allowed - names
    return frozenset(allowed)


def _allowed_first_args(rules: Iterable[str]) -> dict[bytes, set[bytes]]:
    """Return by command the first arguments that rules such as +select|0 allow."""
    allowed: dict[bytes, set[bytes]] = {}
    for rule in rules:
        command, bar, first_arg = rule[1:].encode("latin-1").partition(b"|")
        if rule[0] == "+" and bar:
            spec = ALL_COMMANDS.get(command.upper())
            if spec is not None and not spec.contains:
                allowed.setdefault(spec.name, set()).add(first_arg)
        elif allowed:
            for name in _named(rule[1:]):
                allowed.pop(name, None)
    return allowed


def _named(name: str) -> set[bytes]:
    """Return the commands that a rule is about."""
    if name == "@all":
        return set(ALL_COMMANDS)
    if name.startswith("@"):
        return {spec.name for spec in ALL_COMMANDS.values() if name[1:] in spec.categories}
    spec = ALL_COMMANDS.get(name.upper().encode("latin-1"))
    return {it.name for it in (spec, *spec.subcommands)} if spec is not None else set()


def _key_rule(rule: str) -> _KeyRule:
    access, _, text = rule.partition("~")
    rights = 0
    if not access or "R" in access:
        rights |= READ
    if not access or "W" in access:
        rights |= WRITE
    pattern = text.encode("latin-1")
    _, prefix, rest, _ = _LITERAL_AND_REST.split(pattern, 1)
    return _KeyRule(Pattern(pattern), rights, prefix, rest)


def _fast_patterns(rules: Sequence[_KeyRule]) -> Iterator[KeyPattern]:
    """Yield the first patterns in the parser's form. `authorize` decides about other keys."""
    for rule in [it for it in rules if not it.is_prefix][:FAST_PATTERNS]:
        # The parser must admit nothing that `authorize` would refuse as too much work. So limit the
        # size of a key as if all arguments were keys, and each were matched against all rules.
        key_bytes = limits.ACL_KEYS_BYTES // (FAST_ARGS * len(rules)) - _MATCH_BYTES
        key_bytes = min(key_bytes, FAST_PATTERN_KEY_BYTES)
        masks, stars, end = automaton_of(rule.rest)
        # The state of the parser's automaton has 64 bits, so a longer pattern does not fit.
        if end <= 1 << PATTERN_ELEMENTS:
            table = array("Q", masks).tobytes()
            yield KeyPattern(rule.rights, key_bytes, rule.prefix, table, stars, end)


def check_command_rules(rules: Iterable[str]) -> None:
    """Raise RuleError if a rule names a command or category that neither eraft nor Redis has.

    A misspelled name is refused, because a rule such as -flushal would forbid nothing.
    """
    commands = redis_names.COMMANDS | {name.decode().lower() for name in ALL_COMMANDS}
    categories = {f"@{name}" for name in ("all", *CATEGORIES, *redis_names.CATEGORIES)}
    containers = {name.partition("|")[0] for name in commands if "|" in name}
    for rule in rules:
        sign = rule[:1]
        name = rule[1:].lower()
        if sign not in ("+", "-") or name in commands or name in categories:
            continue
        command, _, first_arg = name.partition("|")
        takes_first_arg = sign == "+" and command in commands and command not in containers
        if not takes_first_arg or not first_arg or "|" in first_arg:
            raise RuleError(rule, "Unknown command or category name in ACL")
