"""The operations of the metaserver, each with its fields, its rules and its META command.

An operator's META command becomes an operation through `parse`, and nodes create operations
directly. `encode` turns an operation into a request, which is the payload of a log entry.
`MetaStateMachine` decodes the request and carries it out.

A request is a JSON object with `request_id`, `time_ms`, `op` and the fields of the operation. The
sender uses one request id for all attempts, so that a repeated attempt does no harm. Only the
requests of the first release have no time: see `formats.py`.

The base class of an operation says what it does: a `Change` changes the config table, an
`AccountsChange` changes the users, libraries or settings, and a `Reading` changes nothing.
`@operation` takes the usage of the META command, and then the names of its numeric arguments. An
operation without a usage is sent only by nodes. `whole(low, high)` and `array` check a field's
JSON.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Annotated, Any, Final, Self

from eraft import limits, schema
from eraft.errors import ProtocolError
from eraft.metaserver import watched_queues
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS, ClusterSetting
from eraft.metaserver.libraries import Libraries, Text
from eraft.metaserver.meta_command import number, parse_ranges, texts
from eraft.metaserver.operation_kinds import (
    COMMANDS,
    KINDS,
    AccountsChange,
    Change,
    Operation,
    Reading,
    operation,
)
from eraft.metaserver.parts import NODE, Bucket, Epoch, Ranges, read_mode
from eraft.metaserver.setting_values import InvalidValue
from eraft.metaserver.users import Accounts, Texts, read_rules, read_texts
from eraft.schema import U32, U63, Gid, NodeId, array, optional, whole
from eraft.types import BUCKETS, NodeAddress

# Nodes and groups

_Nodes = Annotated[tuple[int, ...], array(whole(1, U32), limits.GROUP_REPLICAS)]
_AnyGid = Annotated[int, whole(0, U32)]
_Weight = Annotated[int, whole(1, limits.GROUP_WEIGHT)]


def _check_nodes(nodes: tuple[int, ...], minimum: int) -> None:
    maximum = limits.GROUP_REPLICAS
    if not minimum <= len(nodes) <= maximum:
        raise ProtocolError(f"{len(nodes)} nodes, must be {minimum} to {maximum}")
    for index, node_id in enumerate(nodes):
        if node_id in nodes[:index]:
            raise ProtocolError(f"node {node_id} is named twice")


def _read_address(value: object, where: str) -> NodeAddress:
    found = NODE.read(value, where)
    if not found.store_id or not found.admin or not (found.client or found.client_tls):
        raise ProtocolError(f"{where}: a node has a store, an admin and a client address")
    return found


@operation()
class Register(Change):
    """A node reports its addresses and its store id."""

    address: Annotated[NodeAddress, _read_address]

    @property
    def flaw(self) -> str:
        """The reason why any metaserver would reject this registration as malformed, or ""."""
        try:
            _read_address(NODE.write(self.address), "settings")
        except ProtocolError as error:
            return str(error)
        return ""


@operation("JOIN gid node_id [node_id ...] [WEIGHT weight]")
class Join(Change):
    """Bootstrap a group with one replica on each of these nodes."""

    gid: Gid
    nodes: _Nodes
    weight: _Weight = 1

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        weight = 1
        if len(words) >= 2 and words[-2].upper() == b"WEIGHT":
            weight = number(words[-1], "weight", 1, limits.GROUP_WEIGHT)
            words = words[:-2]
        if len(words) < 2:
            raise ProtocolError("needs a gid and at least one node id")
        nodes = tuple(number(word, "node id", 1) for word in words[1:])
        return cls(number(words[0], "gid", 1), nodes, weight)

    def check(self) -> None:
        _check_nodes(self.nodes, minimum=1)


@operation("REPLICAS gid [ADD node_id ...] [REMOVE node_id ...]")
class Replicas(Change):
    """Give a group, perhaps the metaserver, new replicas on `add` and take away those on `remove`.

    A node in both gets a new replica in place of its old one.
    """

    gid: _AnyGid
    add: _Nodes
    remove: _Nodes

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        if not words:
            raise ProtocolError("needs a gid")
        gid = number(words[0], "gid", 0)
        nodes: dict[bytes, list[int]] = {b"ADD": [], b"REMOVE": []}
        current: list[int] | None = None
        for word in words[1:]:
            if word.upper() in nodes:
                current = nodes[word.upper()]
            elif current is None:
                found = schema.short(word.decode("latin-1"))
                raise ProtocolError(f"ADD or REMOVE comes before {found}")
            else:
                current.append(number(word, "node id", 1))
        return cls(gid, tuple(nodes[b"ADD"]), tuple(nodes[b"REMOVE"]))

    def check(self) -> None:
        if not self.add and not self.remove:
            raise ProtocolError("no node to add or to remove")
        _check_nodes(self.add, minimum=0)
        _check_nodes(self.remove, minimum=0)


@operation()
class Settle(Change):
    """A group's leader reports which replicas have become voters, and which are no longer members.

    Both stay true for ever, so a report that comes late or twice does no harm.
    """

    gid: _AnyGid
    joined: Annotated[tuple[int, ...], array(whole(1, U63), limits.GROUP_REPLICAS)]
    left: Annotated[tuple[int, ...], array(whole(1, U63), limits.GROUP_LEAVING)]


@operation()
class Recover(Change):
    """Recover a group that has permanently lost its quorum from one surviving replica.

    `replica_id` is 0 if no replica has survived: the group then restarts empty on the node.
    """

    gid: Gid
    node_id: NodeId
    replica_id: int = 0


@operation("FORGET node_id", "node id")
class Forget(Change):
    """Remove a node without replicas from the table; its node id is never used again."""

    node_id: NodeId


@operation("OPEN")
class Open(Change):
    """Split all buckets between the groups that have joined; a cluster does this once."""


@operation("MODE cluster|standalone")
class Mode(Change):
    """Choose how the cluster appears to clients, before it is opened."""

    mode: Annotated[str, read_mode]

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        return cls(read_mode(b" ".join(words).decode("latin-1").lower(), "mode"))


@operation("UPGRADE version", "version")
class Upgrade(Change):
    """Use this version of formats and protocols from now on; there is no way back."""

    protocol: Annotated[int, whole(1, U32)]


# Drained machines


def _read_machine(value: object, where: str) -> str:
    return schema.name(value, where, minimum=1)


@dataclass(frozen=True)
class MachineChange(Change):
    """An operation on all nodes of a machine."""

    machine: Annotated[str, _read_machine]

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        if len(words) != 1:
            raise ProtocolError("needs the name of a machine")
        return cls(_read_machine(words[0].decode("latin-1"), "machine"))


@operation("DRAIN machine")
class Drain(MachineChange):
    """Record that a machine is to have no replicas."""


@operation("UNDRAIN machine")
class Undrain(MachineChange):
    """Let a machine have replicas again."""


@operation("REPLENISH gid node_id [node_id ...]")
class Replenish(Change):
    """Give a group replicas on these nodes, if a drain has left it short of at least that many."""

    gid: _AnyGid
    nodes: _Nodes

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        if len(words) < 2:
            raise ProtocolError("needs a gid and at least one node id")
        nodes = tuple(number(word, "node id", 1) for word in words[1:])
        return cls(number(words[0], "gid", 0), nodes)

    def check(self) -> None:
        _check_nodes(self.nodes, minimum=1)


# Operators' requests about buckets

MEASURES = ("buckets", "bytes", "load")


def _read_measure(value: object, where: str) -> str:
    if value not in MEASURES:
        raise ProtocolError(f"{where}: must be of {', '.join(MEASURES)}, not {schema.short(value)}")
    return str(value)


def _check_ranges(ranges: Ranges) -> None:
    if not 1 <= len(ranges) <= limits.MOVE_RANGES:
        raise ProtocolError(f"{len(ranges)} ranges, must be 1 to {limits.MOVE_RANGES}")
    for (_, end), (start, _) in pairwise(sorted(ranges)):
        if start <= end:
            raise ProtocolError(f"bucket {start} is named twice")


@operation("LEAVE gid", "gid")
class Leave(Change):
    """Give all buckets of a group to the others. It is removed once it has none."""

    gid: Gid


@operation("MOVE gid bucket|first-last ...")
class Move(Change):
    """Give buckets to group `dst`."""

    dst: Gid
    ranges: Ranges

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        if len(words) < 2:
            raise ProtocolError("needs a gid and at least one bucket")
        return cls(number(words[0], "gid", 1), parse_ranges(words[1:]))

    def check(self) -> None:
        _check_ranges(self.ranges)


@operation("REBALANCE [bytes|load figure ...]")
class Rebalance(Change):
    """Move the fewest buckets after which each group has its share, by weight, of them all."""

    by: Annotated[str, _read_measure] = "buckets"
    """The quantity to balance, one of `MEASURES`."""
    loads: Annotated[tuple[int, ...], array(whole(0, U63), limits.LOAD_RANGES)] = ()
    """The measured bytes or load of equally long ranges of buckets, in order. It is empty if `by`
    is "buckets"."""

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        if not words:
            return cls()
        by = words[0].decode("latin-1").lower()
        if by not in MEASURES:
            raise ProtocolError(f"must be by {', '.join(MEASURES)}, not {schema.short(by)}")
        if len(words) - 1 > limits.LOAD_RANGES:
            raise ProtocolError(f"{len(words) - 1} figures, must be 0 to {limits.LOAD_RANGES}")
        return cls(by, tuple(number(word, "figure", 0, U63) for word in words[1:]))

    def check(self) -> None:
        count = len(self.loads)
        if self.by == "buckets":
            if count:
                raise ProtocolError("by buckets it needs no loads")
        elif not count or BUCKETS % count:
            raise ProtocolError(f"{count} loads: {BUCKETS} must be a multiple of that")


@operation("WEIGHT gid weight", "gid", "weight")
class Weight(Change):
    """Set a group's weight, which moves no buckets. A group that was leaving then stays."""

    gid: Gid
    weight: _Weight


@operation("CANCEL [bucket|first-last ...]")
class Cancel(Change):
    """Leave buckets where they are, as far as that is still possible."""

    ranges: Ranges

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        return cls(parse_ranges(words) if words else ((0, BUCKETS - 1),))

    def check(self) -> None:
        _check_ranges(self.ranges)


@operation("PAUSE")
class Pause(Change):
    """Open no new moves until `Resume`; open ones continue."""


@operation("RESUME")
class Resume(Change):
    """Open new moves again."""


@operation("RATE bytes_per_s", "rate in bytes/s")
class Rate(Change):
    """Set how fast each node copies buckets to the groups that it leads, 0 for no limit."""

    bytes_per_s: int


@operation("HOLD seconds", "number of seconds")
class Hold(Change):
    """Open no new moves for so many seconds, while a backup is made. 0 ends the hold."""

    seconds: Annotated[int, whole(0, limits.MOVE_PAUSE_S)]


# Leaders' reports about moves. A report about a closed move changes nothing.


@operation()
class Plan(Change):
    """The metaserver's leader opens a move of wanted buckets; the new version is its epoch."""

    start: Bucket
    end: Bucket
    src: Gid
    dst: Gid

    def check(self) -> None:
        if not 0 <= self.end - self.start < limits.MOVE_BUCKETS:
            raise ProtocolError(f"a move has 1 to {limits.MOVE_BUCKETS} buckets")


@operation()
class Done(Change):
    """The receiving group's leader reports that its group serves the buckets of a move."""

    epoch: Epoch


@operation()
class Cancelled(Change):
    """The giving group's leader reports that its group keeps the buckets of a cancelled move."""

    epoch: Epoch


@operation()
class Emptied(Change):
    """The leader of a group that leaves reports that the group has no buckets left."""

    gid: Gid


# Users. The node that receives ACL SETUSER has already checked the command names in its rules.


def _read_text(value: object, where: str) -> str:
    return read_texts([value], where)[0]


@operation("USERS")
class ReadUsers(Reading):
    """Read all users with their rules, and the function libraries."""


@operation("SETUSER user [rule ...]")
class SetUser(AccountsChange):
    """Make a user or change one, by rules of ACL SETUSER. Passwords come as digests."""

    name: Annotated[str, _read_text]
    rules: Texts

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        name, *_ = texts(words)
        if " " in name or "\0" in name:
            raise ProtocolError("user names cannot have spaces or null characters")
        return cls(name, read_rules(words[1:]))

    def change(self, accounts: Accounts) -> Accounts:
        return accounts.with_user(self.name, self.rules)


@operation("DELUSER user [user ...]")
class DeleteUsers(AccountsChange):
    """Remove users."""

    names: Texts

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        return cls(texts(words))

    def change(self, accounts: Accounts) -> Accounts:
        return accounts.without(self.names)


@operation("RESERVE [user]")
class Reserve(AccountsChange):
    """Admit only the clients of one user, who restores a backup; "" admits all again."""

    name: str

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        if len(words) > 1:
            raise ProtocolError("too many arguments")
        return cls(schema.name(words[0].decode("latin-1"), "user") if words else "")

    def change(self, accounts: Accounts) -> Accounts:
        return accounts.reserved_for(self.name)


# Functions. The node that receives FUNCTION LOAD has already run the library.


@operation()
class LoadLibraries(AccountsChange):
    """Add function libraries."""

    max_bytes = limits.LIBRARIES_SIZE_BYTES + limits.META_REQUEST_BYTES

    libraries: Libraries
    replaces: bool = False
    """Whether the new libraries replace old ones with the same names."""
    alone: bool = False
    """Whether all other libraries are deleted."""

    def change(self, accounts: Accounts) -> Accounts:
        return accounts.with_libraries(self.libraries, replaces=self.replaces, alone=self.alone)


@operation()
class DeleteLibrary(AccountsChange):
    """Delete a library of functions."""

    name: Text

    def change(self, accounts: Accounts) -> Accounts:
        return accounts.without_library(self.name)


# Settings of the whole cluster. The node that receives CONFIG SET has already checked the value.


def _operation_of(setting: ClusterSetting) -> Callable[[Any], AccountsChange]:
    """Declare the operation that changes a setting: `max_returns` is logged as `setmaxreturns`."""

    def change(self: AccountsChange, accounts: Accounts) -> Accounts:
        changed = replace(accounts, **{setting.attribute: getattr(self, setting.logged_as)})
        return accounts if changed == accounts else replace(changed, revision=changed.revision + 1)

    name = "Set" + setting.attribute.title().replace("_", "")
    members = {"__annotations__": {setting.logged_as: setting.annotation}, "change": change}
    return operation()(type(name, (AccountsChange,), members))


SETTERS: Final = {name: _operation_of(it) for name, it in CLUSTER_SETTINGS.items()}
"""The operations that change settings, by the name in CONFIG GET. Each takes the new value."""


def set_setting(name: bytes, shown: bytes) -> AccountsChange:
    """Return the operation for a checked argument of CONFIG SET."""
    kind = type(CLUSTER_SETTINGS[name].default)
    return SETTERS[name](shown == b"yes" if kind is bool else kind(shown.decode()))


@operation("WATCH database name seconds|OFF|NONE")
class WatchQueue(AccountsChange):
    """Add a queue to the setting `watched-queues`, with the maximum age of its jobs.

    The age OFF raises no alert, and NONE removes the queue. CONFIG SET would replace the whole
    setting, and so could undo another operator's change. This operation touches only one queue.
    """

    database: int
    name: Text
    max_age: Text

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        if len(words) != 3:
            raise ProtocolError("needs a database, a name and an age")
        database, name, max_age = words
        age = max_age.upper()
        if age not in (b"OFF", b"NONE"):
            number(age, "seconds", 1, 10**9 - 1)
        return cls(number(database, "database", 0, U32), name.decode("latin-1"), age.decode())

    def change(self, accounts: Accounts) -> Accounts:
        try:
            watched = watched_queues.parse(accounts.watched_queues.encode()).copy()
            queue = self.database, self.name.encode("latin-1")
            if self.max_age != "NONE":
                watched[queue] = int(self.max_age) if self.max_age.isdecimal() else None
            # A stored age is None or positive, so 0 means that the queue was not there.
            elif watched.pop(queue, 0) == 0:
                raise ProtocolError("no queue has been given this name in this database")
            value = watched_queues.read(watched_queues.encode(watched).encode())
        except InvalidValue as refusal:
            raise ProtocolError(refusal.args[0].decode()) from None
        return set_setting(b"watched-queues", value).change(accounts)


# The table


@dataclass(frozen=True)
class ReadVersion(Reading):
    """An operation that reads a version of the config table."""

    version: Annotated[int | None, optional(whole(0, U63))] = None

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        if len(words) > 1:
            raise ProtocolError("too many arguments")
        return cls(number(words[0], "version", 0, U63) if words else None)


@operation("QUERY [version]")
class Query(ReadVersion):
    """Read the table at `version`, the newest if None."""


@operation("LOG [version]")
class History(ReadVersion):
    """Read the changes of the versions up to `version`, the newest if None.

    The answer has limits.HISTORY_VERSIONS of them.
    """


@dataclass(slots=True, frozen=True)
class Request:
    """An operation, with the id and the time that its sender gave it."""

    request_id: str
    operation: Operation
    time_ms: int = 0


def parse(args: Sequence[bytes]) -> Operation:
    """Return the operation that the arguments of META ask for; ProtocolError if it is none."""
    if not args:
        raise ProtocolError(f"META needs a subcommand: {', '.join(COMMANDS)}")
    name = args[0].decode("latin-1").upper()
    kind = COMMANDS.get(name)
    if kind is None:
        known = ", ".join(COMMANDS)
        raise ProtocolError(f"unknown subcommand META {schema.short(name)}: must be of {known}")
    try:
        found = kind.from_words(args[1:])
        found.check()
    except ProtocolError as error:
        raise ProtocolError(f"META {name}: {error}; usage: {kind.usage}") from error
    return found


def encode(
    request_id: str, operation: Operation, time_ms: int = 0, version: int = schema.VERSION
) -> bytes:
    """Return the JSON form of a request that was made at `time_ms`."""
    fields = operation.codec.write(operation, version)
    # In the first format, the fields of the address are directly in the request.
    if version == 0 and isinstance(operation, Register):
        fields = NODE.write(operation.address, version)
    form = {"request_id": request_id, **({"time_ms": time_ms} if time_ms else {})}
    return schema.dumps({**form, "op": type(operation).__name__.lower(), **fields}, version)


def decode(body: bytes | bytearray | memoryview) -> Request:
    """Return the request; ProtocolError says what is wrong and where."""
    form = schema.mapping(schema.document(body, "request"), "request")
    request_id = schema.name(form.pop("request_id", None), "request: request_id", minimum=1)
    time_ms = schema.integer(form.pop("time_ms", 0), "request: time_ms", 0, U63)
    name = form.pop("op", None)
    kind = KINDS.get(name) if isinstance(name, str) else None
    if kind is None:
        raise ProtocolError(f"request: unknown op {schema.short(name)}")
    if len(body) > kind.max_bytes:
        raise ProtocolError(f"request: {len(body)} bytes, at most {kind.max_bytes}")
    if kind is Register and not time_ms and "node_id" in form:
        # In the first format, the fields of the address are directly in the request.
        form = {"address": form}
    found = kind.codec.read(form, name)
    try:
        found.check()
    except ProtocolError as error:
        raise ProtocolError(f"{name}: {error}") from None
    return Request(request_id, found, time_ms)
