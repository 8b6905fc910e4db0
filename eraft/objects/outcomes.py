"""The outcome of a call, in the form in which it is stored for a repeat of the call.

    "v" VALUE                                  the method has returned the value
    "e" [module, class, [argument, ...], {attribute: value}]   it has raised that exception
    "w" [timeout_s, guard_index]               it waits: see `Waiting`

`ObjectMachine` makes an `Outcome` for each call, and `StoredSessions` keeps those of the last
batch. Usually the caller's member has run the method itself, so the caller gets the original
exception with its traceback. Only for a repeated batch is an exception rebuilt from the stored
form.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from eraft import limits
from eraft.objects import encoding

_VALUE: Final = b"v"
_ERROR: Final = b"e"
_WAITS: Final = b"w"
_ERROR_TEXT_CHARS: Final = 1000
"""The maximum length of the text that replaces an exception's arguments if these cannot be stored.
"""


class Waiting(NamedTuple):
    """Who has called `wait` in a run, and with which timeout."""

    timeout_s: float | None
    """None if the wait has no limit."""
    guard_index: int | None
    """The position of the waiting guard among those of the call. None if the method waits."""


class Outcome(NamedTuple):
    """What a method has returned or raised, or that it waits."""

    stored: bytes
    error: Exception | None = None
    """The exception itself, if it was raised in this process."""

    @classmethod
    def of_value(cls, value: object) -> Outcome:
        """Raise TypeError or ValueError if the value cannot be encoded."""
        return cls(_VALUE + encoding.encode(value))

    @classmethod
    def of_error(cls, error: Exception) -> Outcome:
        kind = type(error)
        args = [*error.args] if _fits([*error.args]) else [_text_of(error)]
        attributes = {name: it for name, it in vars(error).items() if _fits({name: it})}
        described = [kind.__module__, kind.__qualname__, args, attributes]
        return cls(_ERROR + encoding.encode(described), error)

    @classmethod
    def of_wait(cls, waiting: Waiting) -> Outcome:
        return cls(_WAITS + encoding.encode([*waiting]))

    @property
    def waits(self) -> bool:
        return self.stored.startswith(_WAITS)

    @property
    def waiting(self) -> Waiting:
        """The details of an outcome that `waits`."""
        return Waiting(*encoding.decode(self.stored[1:]))

    @property
    def value_bytes(self) -> int:
        """The size of a returned value. An error counts as 0, as its text may differ by member."""
        return len(self.stored) if self.stored.startswith(_VALUE) else 0

    def result(self) -> Any:
        """Return the method's value, or raise its exception."""
        if self.error is not None:
            raise self.error
        content = encoding.decode(self.stored[1:])
        if self.stored.startswith(_ERROR):
            raise _rebuilt(*content)
        return content


def _fits(value: object) -> bool:
    """Return whether a part of an exception can be stored."""
    try:
        # The part is stored inside a list, which counts for the limit on nesting.
        data = encoding.encode([value])
        encoding.decode(data)
    except (TypeError, ValueError):
        return False
    return len(data) <= limits.OBJECT_ERROR_BYTES


def _text_of(error: Exception) -> str:
    with suppress(Exception):  # The class of the exception is the program's.
        return str(error)[:_ERROR_TEXT_CHARS].encode(errors="backslashreplace").decode()
    return ""


def _rebuilt(module: str, name: str, args: list[Any], attributes: dict[str, Any]) -> Exception:
    """Return an exception like a stored one. Its class must be loaded: nothing is imported."""
    for kind in _subclasses(Exception):
        if (kind.__module__, kind.__qualname__) == (module, name):
            with suppress(Exception):
                # A program's constructor often has other parameters than the exception's `args`.
                error = kind(*args) if module == "builtins" else kind.__new__(kind, *args)
                vars(error).update(attributes)
                return error
    return RuntimeError(f"the method has raised {module}.{name}{tuple(args)!r}")


def _subclasses(kind: type[Exception]) -> Iterator[type[Exception]]:
    yield kind
    for subclass in kind.__subclasses__():
        yield from _subclasses(subclass)
