"""The command table: the declaration of each command.

Each command is declared by a decorator on the function that executes it. The decorators are methods
of a `CommandGroup`, which holds what the commands of one file have in common. A declaration has one
line of syntax (see `grammar.py`), and keyword arguments that are called its *facts*. Most facts
become the fields of its `CommandSpec`.

Much follows from the declarations: COMMAND, the permissions of users, the checks before a command
is logged, the parser's table of fast-path commands, the cost of writes, and
`docs/reference/commands.md`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final, TypeAlias, TypeVar

from eraft import features
from eraft._impl import resp
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.grammar import FindKeys, RawSyntax, Reader, Syntax

F = TypeVar("F", bound=Callable[..., Any])
KeyUse: TypeAlias = tuple[str, ...]
"""The effect of a command on a key, as the flags of Redis's key specifications. RO reads, RW
changes, OW overwrites and RM removes. `access` means that the reply depends on the value."""
Check: TypeAlias = Callable[[list[bytes]], None]
"""Raises CommandError if a command must not be executed as it was sent."""


class Kind(Enum):
    """The part of eraft that executes a command."""

    # Dispatch hashes a Kind for each command, and Enum's own hash is slow Python code.
    __hash__ = object.__hash__

    LOCAL = "local"
    """The node itself, for one connection: the command has no keys and is not logged."""
    READ = "read"
    """The group that owns the bucket of its keys, from applied state."""
    WRITE = "write"
    """The group that owns the bucket of its keys, when the entry is applied."""
    SCRIPT = "script"
    """The leader of the group that owns the bucket of its keys, as it makes the next entry."""
    ONCE = "once"
    """The parts that execute the commands within it, unless its token shows that they have run."""
    KEYSPACE = "keyspace"
    """All groups that this node leads; through their logs if it has the flag `write`."""
    PUBLISH = "publish"
    """The nodes of the subscribers, once a group has applied the entry with the message."""
    SUBSCRIBE = "subscribe"
    """The node itself, for one connection. Pushes take the place of a reply."""


@dataclass(eq=False, slots=True)
class CommandSpec:
    """One command, or one subcommand of a container."""

    syntax: Syntax
    kind: Kind
    function: Callable[..., Any]
    """Executes the command. It gets a view of the keys, and the arguments from `Syntax.read`. The
    function of a server command gets the node, the connection and the arguments as sent."""
    group: str
    since: str
    summary: str
    flags: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    """ACL categories without their @."""
    tips: tuple[str, ...] = ()
    """How the clients of a cluster put together the answers of several nodes."""
    key_uses: tuple[KeyUse, KeyUse] = ((), ())
    """The command's effect on the first key, and on all others."""
    lesser_use: KeyUse = ()
    """The command's effect on its keys if it lacks the options in `copies`; empty if the same."""
    copies: bool | frozenset[bytes] = False
    """Whether a write reads or copies the whole old values of its keys. If it does so only with
    certain options, as SET with GET, this is the set of those options."""
    in_place: bool = False
    """Whether it reads and copies only one page of a *paged* string, a large one that is a tree."""
    reaches: Callable[..., int] | None = None
    """Returns the size that the value will at least have, from the function's arguments. Only a
    short command that can make a large value without a copy needs it, as SETRANGE."""
    work: Callable[..., int] | None = None
    """Returns the CPU time that the command needs beside copying, from the size of the old value
    and the function's arguments. Like all work, that time is expressed in bytes."""
    elements: Callable[[list[bytes]], int] | None = None
    """Returns how many elements of collections the command can return or gather, from its
    arguments. None if it returns no elements. `arguments.py` has the common functions."""
    key_patterns: Callable[[list[bytes]], list[bytes]] | None = None
    """Returns the patterns by which the command reads keys that it does not name."""
    check: Check | None = None
    """Runs before the arguments are read, to raise errors that only this command has. It may also
    replace an argument by the form that is logged."""
    check_protocol: Callable[[list[bytes], int], None] | None = None
    """Raises CommandError if these arguments need a newer version than the cluster uses. The fast
    path skips it from the version that `is_whole_in` names."""
    skippable_check: bool = False
    """Whether the fast path may skip `check`, because it accepts all that the fast path admits:
    integers of at most 18 digits, and at most one option. Any other check forces the slow path."""
    shape: ReplyShape | None = None
    """How compiled code makes the reply to a read from the row of its key."""
    needs_full_view: bool = False
    """Whether it reads or replaces a whole value of any type. Then compiled code must not call its
    function, because the reduced view of the keys that it passes cannot do that."""
    sharded: bool = False
    """Whether its channels belong to buckets, as keys do."""
    protocol: int = 1
    """The version that a cluster has to use before this command may be in its log."""
    differs: str = ""
    """The differences from Redis, as whole sentences. Links are relative to docs/reference/."""
    name: bytes = field(init=False)
    """In upper case; a subcommand's is `CONTAINER|SUBCOMMAND`."""
    arity: int = field(init=False)
    """Exact number of arguments, names included; negative: at least that many."""

    def __post_init__(self) -> None:
        self.name = self.syntax.name
        self.arity = self.syntax.arity

    @property
    def contains(self) -> bool:
        """Whether it has subcommands."""
        return self.name in _CONTAINERS

    @property
    def on_collections(self) -> bool:
        """Whether it reads or adds single elements of its keys, and never whole values."""
        return self.elements is not None or self.group in _COLLECTION_GROUPS

    @property
    def fills_key(self) -> bool:
        """Whether it may overwrite a key with what it reads from others, as RENAME does."""
        first, others = self.key_uses
        return ("OW" in first) != ("OW" in others)

    @property
    def subcommands(self) -> list["CommandSpec"]:
        """The commands that it contains, in the order of their names."""
        if not self.contains:
            return []
        prefix = self.name + b"|"
        return [spec for spec in in_order() if spec.name.startswith(prefix)]

    @property
    def first_key(self) -> int:
        """Index of the first key, 0 if there are none or they are movable."""
        return self.syntax.key_range[0]

    @property
    def last_key(self) -> int:
        """Position of the last key; negative counts from the end."""
        return self.syntax.key_range[1]

    @property
    def routing_range(self) -> tuple[int, int, int]:
        """First and last argument by which cluster clients route it, and the step."""
        if self.sharded:
            return 1, 1 if self.arity > 0 else -1, 1
        return self.syntax.key_range

    @property
    def key_step(self) -> int:
        """Distance between two keys."""
        return self.syntax.key_range[2]

    def is_whole_in(self, protocol: int) -> bool:
        """Return whether a cluster with this version has all forms of the command.

        No `check_protocol` refuses anything from features.REDIS_7_4 on.
        """
        has_forms = self.check_protocol is None or protocol >= features.REDIS_7_4
        return self.protocol <= protocol and has_forms

    def key_of(self, args: list[bytes]) -> bytes:
        """Return the first key of an admitted command that has keys."""
        index = self.syntax.key_range[0]
        return args[index] if index else self.syntax.keys(args)[0]

    def accepts(self, count: int) -> bool:
        """Whether `count` arguments, names included, are the right number."""
        return count == self.arity if self.arity >= 0 else count >= -self.arity

    def copies_value(self, args: list[bytes]) -> bool:
        """Whether a command with these arguments reads or copies whole old values."""
        if isinstance(self.copies, bool):
            return self.copies
        return not self.copies.isdisjoint(arg.upper() for arg in args[self.syntax.options_at :])

    def uses_of_keys(self, args: list[bytes]) -> tuple[KeyUse, KeyUse]:
        """Return the effect of these arguments on the first key, and on all others."""
        if self.lesser_use and not self.copies_value(args):
            return self.lesser_use, self.lesser_use
        return self.key_uses


COMMANDS: Final[dict[bytes, CommandSpec]] = {}
"""All commands by upper-case name. Subcommands are in their containers."""

ALL_COMMANDS: Final[dict[bytes, CommandSpec]] = {}
"""All commands and subcommands by their full names."""

INTERNAL: Final[dict[bytes, CommandSpec]] = {}
"""The commands that eraft wraps around clients' requests, as `_EXEC`. Clients cannot call them."""

_COLLECTION_GROUPS: Final = frozenset(("hash", "list", "set", "sorted-set", "stream", "geo"))
_CONTAINERS: Final[set[bytes]] = set()
"""The names of the commands that have subcommands."""


def spec_of(args: list[bytes]) -> CommandSpec:
    """Return the declaration of a command that was admitted."""
    return ALL_COMMANDS.get(args[0]) or INTERNAL[args[0]]


def in_order() -> list[CommandSpec]:
    """Return all commands and subcommands in the order of their names."""
    return [ALL_COMMANDS[name] for name in sorted(ALL_COMMANDS, key=bytes.lower)]


CATEGORIES: Final = (
    *("keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap"),
    *("hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous"),
    *("connection", "transaction", "scripting"),
)
"""All ACL categories of Redis, in its order; some of them have no commands here."""


class CommandGroup:
    """The commands that are declared in one file."""

    def __init__(
        self,
        group: str,
        category: str = "",
        kinds: Mapping[str, Reader] | None = None,
        flags: str = "",
    ) -> None:
        """Make an empty command group.

        Args:
            group: Its name in COMMAND DOCS.
            category: The ACL category of all its commands, empty for none.
            kinds: Kinds of arguments that only its commands have.
            flags: Flags that all its commands have, behind their own.
        """
        self.group = group
        self._flags = flags.split()
        self._category = category
        self._kinds = kinds or {}

    def read(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        """Declare a command that reads the keys of one bucket."""
        return self._declare(Kind.READ, "readonly", line, since, summary, **facts)

    def look(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        """Declare a command that reads keys, but lacks Redis's flag `readonly`, as WATCH."""
        return self._declare(Kind.READ, "", line, since, summary, use="RO", **facts)

    def write(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        """Declare a command that changes keys of one bucket."""
        return self._declare(Kind.WRITE, "write", line, since, summary, **facts)

    def script(
        self, line: str, since: str, summary: str, flag: str = "", **facts: Any
    ) -> Callable[[F], F]:
        """Declare a command that runs a script: the number of its keys is its second argument.

        `flag` is `readonly` for a command such as EVAL_RO, and otherwise empty.
        """
        use = "RO access" if flag else "RW access update"
        flags = "noscript stale skip_monitor no_mandatory_keys"
        return self._declare(
            Kind.SCRIPT,
            flag,
            line,
            since,
            summary,
            flags=flags,
            use=use,
            protocol=features.TRANSACTIONS,
            **facts,
        )

    def once(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        """Declare a command that executes others at most once."""
        facts = {"protocol": features.TRANSACTIONS, **facts}
        return self._declare(Kind.ONCE, "", line, since, summary, **facts)

    def keyspace(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        """Declare a command on all keys of the node."""
        return self._declare(Kind.KEYSPACE, "", line, since, summary, **facts)

    def local(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        """Declare a command that a node answers by itself."""
        return self._declare(Kind.LOCAL, "", line, since, summary, **facts)

    def publish(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        """Declare a command that sends a message to a channel."""
        flags = "pubsub loading stale fast"
        return self._declare(
            Kind.PUBLISH, flags, line, since, summary, protocol=features.EVENTS, **facts
        )

    def subscribe(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        """Declare a command that changes the subscriptions of a connection."""
        flags = "pubsub noscript loading stale"
        return self._declare(
            Kind.SUBSCRIBE, flags, line, since, summary, protocol=features.EVENTS, **facts
        )

    def container(self, name: str, since: str, about: str, help_since: str = "5.0.0") -> None:
        """Declare a command that is nothing without a subcommand, and its HELP."""
        summary = f"Container for commands about {about}"
        CommandGroup(self.group).local(f"{name} subcommand ...", since, summary)(_help)
        self.help(name, help_since)

    def help(self, name: str, since: str) -> None:
        """Declare the subcommand HELP of a container."""
        family = CommandGroup(self.group, self._category, flags="loading stale")
        family.local(f"{name} HELP", since, "Describes the subcommands")(_help)

    def _declare(
        self,
        kind: Kind,
        flag: str,
        line: str,
        since: str,
        summary: str,
        *,
        flags: str = "",
        categories: str = "",
        tips: str = "",
        use: str = "",
        lesser_use: str = "",
        copies: bool | str = False,
        raw: bool = False,
        keys: FindKeys | None = None,
        arity: int = 0,
        **facts: Any,
    ) -> Callable[[F], F]:
        """Return the decorator that adds a command to the table.

        `use` has the `KeyUse` of the first key and, after a comma, that of the others. `raw`,
        `keys` and `arity` are for a `RawSyntax`. The other facts are fields of `CommandSpec`.
        """
        if raw or keys is not None:
            syntax: Syntax = RawSyntax(line, keys, arity)
        else:
            syntax = Syntax(line, self._kinds, parsed=kind not in (Kind.LOCAL, Kind.SCRIPT))
        all_flags = (*flag.split(), *flags.split(), *self._flags)
        if syntax.movable_keys:
            all_flags += ("movablekeys",)
        use = use or ("RW update" if "write" in all_flags else "RO access")
        key_uses = [tuple(it.split()) for it in use.split(", ")]

        def declare(function: F) -> F:
            spec = CommandSpec(
                syntax=syntax,
                kind=kind,
                function=function,
                group=self.group,
                since=since,
                summary=summary,
                flags=all_flags,
                categories=_categories(all_flags, f"{categories} {self._category}"),
                tips=tuple(tips.split()),
                key_uses=(key_uses[0], key_uses[-1]),
                lesser_use=tuple(lesser_use.split()),
                copies=frozenset(copies.encode().split()) if isinstance(copies, str) else copies,
                **facts,
            )
            _add(spec)
            return function

        return declare


class CollectionCommands(CommandGroup):
    """The commands on one type of collections, with the facts that these have by default.

    A command that is newer than features.COLLECTIONS has to declare its own `protocol`.
    """

    def read(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        facts = {"protocol": features.COLLECTIONS, "shape": ReplyShape.CALL, **facts}
        return super().read(line, since, summary, **facts)

    def write(self, line: str, since: str, summary: str, **facts: Any) -> Callable[[F], F]:
        # A write that returns elements counts as copying, so that the parser admits it only if its
        # key has no large element.
        facts = {"protocol": features.COLLECTIONS, "copies": "elements" in facts, **facts}
        return super().write(line, since, summary, **facts)


def _help(_context: object, _session: object, args: list[bytes]) -> list[resp.Simple]:
    container = COMMANDS[args[0].upper()]
    lines = [b"%b <subcommand> [<arg> [value] [opt] ...]. Subcommands are:" % container.name]
    for spec in sorted(container.subcommands, key=lambda spec: spec.name.endswith(b"|HELP")):
        lines += [spec.name.partition(b"|")[2], b"    " + spec.summary.encode() + b"."]
    return [resp.Simple(line) for line in lines]


def _categories(flags: tuple[str, ...], more: str) -> tuple[str, ...]:
    """Return the categories that follow from the flags, and `more`."""
    chosen = {*more.split(), "fast" if "fast" in flags else "slow"}
    if "readonly" in flags and "scripting" not in chosen:
        chosen.add("read")
    if "write" in flags:
        chosen.add("write")
    chosen |= {"blocking", "pubsub"}.intersection(flags)
    if "admin" in flags:
        chosen |= {"admin", "dangerous"}
    return tuple(category for category in CATEGORIES if category in chosen)


def _add(spec: CommandSpec) -> None:
    if spec.name in ALL_COMMANDS:
        raise ValueError(f"{spec.name.decode()} is declared twice")
    ALL_COMMANDS[spec.name] = spec
    container, _, subcommand = spec.name.partition(b"|")
    if subcommand:
        _CONTAINERS.add(container)
    else:
        COMMANDS[spec.name] = spec
