"""Base classes and the registry of metaserver operations.

`operations.py` declares each operation as a subclass of `Change`, `AccountsChange` or `Reading`.
The base class tells the state machine how to carry it out. The decorator `operation` enters the
class in `KINDS` for the decoding of requests, and in `COMMANDS` if it has a META command.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Self, TypeVar, dataclass_transform

from eraft import limits, schema
from eraft.errors import ProtocolError
from eraft.metaserver.meta_command import number
from eraft.metaserver.users import Accounts


class Operation:
    """A request of a node or an operator to the metaserver."""

    usage = ""
    """The META command by which operators ask for it, "" if only nodes do."""
    numbers: ClassVar[tuple[str, ...]] = ()
    """The names of the command's arguments, for error messages. They serve the default
    `from_words`, which reads one number for each field."""
    codec: ClassVar[schema.Codec[Any]]
    max_bytes: ClassVar[int] = limits.META_REQUEST_BYTES
    """The maximum size of a request."""

    @classmethod
    def from_words(cls, words: Sequence[bytes]) -> Self:
        """Return the operation for the arguments of its command."""
        if len(words) != len(cls.numbers):
            needed = " and ".join(f"a {name}" for name in cls.numbers)
            raise ProtocolError(f"needs {needed}" if needed else "too many arguments")
        # `number` only parses the word. The reader of the field then checks its range.
        fields = zip(words, cls.numbers, cls.codec.readers.values(), strict=True)
        return cls(*(read(number(word, name, 0, 10**20), name) for word, name, read in fields))

    def check(self) -> None:
        """Raise ProtocolError if the fields do not fit together."""


_Operation = TypeVar("_Operation", bound=Operation)

KINDS: dict[str, type[Operation]] = {}
"""All operations, by their name in requests."""
COMMANDS: dict[str, type[Operation]] = {}
"""The operators' operations, by META subcommand."""


@dataclass_transform(frozen_default=True)
def operation(usage: str = "", *numbers: str) -> Callable[[type[_Operation]], type[_Operation]]:
    """Make a class an operation, and a frozen dataclass; `Operation` explains the arguments."""

    def register(kind: type[_Operation]) -> type[_Operation]:
        kind = dataclass(frozen=True)(kind)
        kind.codec = schema.Codec(kind)
        KINDS[kind.__name__.lower()] = kind
        if usage:
            kind.usage = f"META {usage}"
            kind.numbers = numbers
            COMMANDS[usage.split()[0]] = kind
        return kind

    return register


class Change(Operation):
    """An operation that may make a new version of the config table."""


class AccountsChange(Operation):
    """An operation that may change the users or the libraries, which are not in the table."""

    def change(self, accounts: Accounts) -> Accounts:
        """Return the changed accounts; ProtocolError has the reason for a rejection."""
        raise NotImplementedError


class Reading(Operation):
    """An operation that changes nothing, and needs no log entry."""
