"""The commands that get an idempotency token, as the reply to COMMAND describes them.

The clients of this package have no list of commands of their own. They learn from the server's
COMMAND which commands write, and where the first key of each is. ERAFT.ONCE needs that key, so that
the request goes to the group that owns it.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from redis.utils import str_if_bytes

_TOKEN_BYTES: Final = 16
_SCRIPTS: Final = ("eval", "evalsha", "fcall")
"""Commands that may write, but lack the flag `write`."""
_MAY_BLOCK: Final = "xreadgroup"
"""The command that blocks only with the option BLOCK."""


class _FirstKey(NamedTuple):
    """Where the first key of a command is."""

    start: int
    keyword: str
    """If this is not empty, the key follows the first occurrence of this word from `start` on."""
    counted: bool
    """Whether the argument at `start` is the number of keys, as in EVAL."""

    @classmethod
    def of(cls, key_spec: Any) -> _FirstKey:
        """Read a key specification of COMMAND."""
        fields = _fields(key_spec)
        begin = _fields(_fields(fields["begin_search"])["spec"])
        if "keyword" in begin:
            return cls(begin["startfrom"], begin["keyword"], counted=False)
        return cls(begin["index"], "", counted=_fields(fields["find_keys"])["type"] == "keynum")

    def index_in(self, args: Sequence[Any]) -> int:
        """Return the index of the key, which is at least `len(args)` if there is no key."""
        if self.keyword:
            indexes = range(self.start, len(args))
            return next((it + 1 for it in indexes if _word(args[it]) == self.keyword), len(args))
        if self.counted and self.start < len(args):
            return len(args) if _word(args[self.start]) == "0" else self.start + 1
        return self.start


class KnownCommands:
    """The reads and the writes of a server."""

    def __init__(self, commands: Mapping[str, Any]) -> None:
        """`commands` is the reply to COMMAND, as redis-py parses it."""
        self._reads = {name for name, flags, _ in _described(commands) if "readonly" in flags}
        self._first_keys = {
            name: _FirstKey.of(key_specs[0])
            for name, flags, key_specs in _described(commands)
            if key_specs and (name in _SCRIPTS or "write" in flags)
            if "blocking" not in flags or name == _MAY_BLOCK
        }
        """The first key of each command that gets a token, by `name` or `container|subcommand`."""

    def is_read(self, name: str | bytes) -> bool:
        """Return whether a command only reads keys."""
        return _word(name).lower().replace(" ", "|") in self._reads

    def with_token(self, args: Sequence[Any]) -> tuple[Any, ...] | None:
        """Return ERAFT.ONCE with a key, a new token and the command; None if that gets no token."""
        words = (*args[0].split(), *args[1:])  # redis-py has names such as "XGROUP CREATE"
        index = self._key_index(words)
        if index >= len(words):
            return None
        return "ERAFT.ONCE", words[index], secrets.token_bytes(_TOKEN_BYTES), *words

    def is_write(self, name: str) -> bool:
        """Return whether a command without subcommands gets a token."""
        return name.lower() in self._first_keys

    def _key_index(self, words: Sequence[Any]) -> int:
        """Return the index of the key for a token, or at least `len(words)` without a token."""
        # Try the name of the command alone, and then with its subcommand.
        for count in (1, 2):
            name = "|".join(map(_word, words[:count])).lower()
            if (first_key := self._first_keys.get(name)) is not None:
                index = first_key.index_in(words)
                options = map(_word, words[first_key.start : index])
                return len(words) if name == _MAY_BLOCK and "BLOCK" in options else index
        return len(words)


def parsed(reply: Any, name: Any, options: Mapping[str, Any], *tables: Mapping[Any, Any]) -> Any:
    """Convert the reply to ERAFT.ONCE with redis-py's response callbacks of the wrapped command."""
    for callbacks in tables:
        if name in callbacks:
            reply = callbacks[name](reply, **options)
    return reply


def _described(commands: Mapping[str, Any]) -> Iterator[tuple[str, list[str], list[Any]]]:
    """Yield name, flags and key specifications of all commands and subcommands."""
    for name, command in commands.items():
        yield name, list(command["flags"]), command["key_specifications"]
        for entry in command["subcommands"]:  # redis-py leaves these as COMMAND returns them
            full_name = entry[0]
            flags = entry[2]
            key_specs = entry[8]
            yield str_if_bytes(full_name), list(map(str_if_bytes, flags)), key_specs


def _fields(reply: Any) -> dict[str, Any]:
    """Return a map of either protocol, with its texts decoded."""
    pairs = reply.items() if isinstance(reply, dict) else zip(reply[::2], reply[1::2], strict=True)
    return {str_if_bytes(name): str_if_bytes(value) for name, value in pairs}


def _word(arg: Any) -> str:
    """Return an argument of any type as a text in upper case."""
    return (arg.decode("latin-1") if isinstance(arg, bytes) else str(arg)).upper()
