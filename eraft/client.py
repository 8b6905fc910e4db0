"""Exactly-once writes for redis-py, by idempotency tokens."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from redis import exceptions
from redis.cluster import RedisCluster
from redis.utils import str_if_bytes

from eraft import limits

__all__ = ["ExactlyOnce"]

_LONGEST_S: Final = limits.TOKEN_MS / 1000 / 2
"""The last attempt may take as long again before its token is forgotten."""
_PAUSE_S: Final = 0.1
_SOCKET_S: Final = 5.0
"""The default of newer redis-py. Older ones wait for ever for a node that hangs."""
_TOKEN_BYTES: Final = 16
_SCRIPTS: Final = ("eval", "evalsha", "fcall")
"""They may write, but do not have that flag."""
_MAY_BLOCK: Final = "xreadgroup"
"""It blocks only with the option BLOCK."""
_FINAL: Final = (exceptions.AuthenticationError, exceptions.DataError, UnicodeError)
"""Permanent errors, which are not retried."""
_UNANSWERED: Final = (exceptions.ClusterError, exceptions.TryAgainError)
_UNANSWERED_TEXTS: Final = ("TIMEOUT", "MISCONF")


class _FirstKey(NamedTuple):
    """Where the first key of a command is."""

    start: int
    keyword: str
    """If there is one, the key follows the first such word from `start` on."""
    counted: bool
    """Whether the number of keys is at `start`."""

    @classmethod
    def of(cls, key_spec: Any) -> _FirstKey:
        """Read a key specification of COMMAND."""
        fields = _fields(key_spec)
        begin = _fields(_fields(fields["begin_search"])["spec"])
        if "keyword" in begin:
            return cls(begin["startfrom"], begin["keyword"], counted=False)
        return cls(begin["index"], "", counted=_fields(fields["find_keys"])["type"] == "keynum")

    def index_in(self, args: Sequence[Any]) -> int:
        """Return the index of the key; it is behind the arguments if they have none."""
        if self.keyword:
            indexes = range(self.start, len(args))
            return next((it + 1 for it in indexes if _word(args[it]) == self.keyword), len(args))
        if self.counted and self.start < len(args):
            return len(args) if _word(args[self.start]) == "0" else self.start + 1
        return self.start


class ExactlyOnce(RedisCluster):
    """A `RedisCluster` that retries each write with an idempotency token until it is answered.

    So a write takes effect once, and has its own reply, also if connections break or leaders die
    meanwhile. If there is no reply within `within_s` seconds, at most 60, `TimeoutError` says that
    the outcome is unknown. Any other error is the reply to the write.

    Reads are sent as they are. So are:

    - pipelines and transactions, also those of `transaction()`
    - blocking commands, such as BLPOP or XREADGROUP with BLOCK: with a token they would not wait
    - scripts without keys
    - commands without keys, such as FLUSHALL

    Commands that redis-py splits by hash slots, such as `delete` with several keys, are executed
    once for each slot.
    """

    RedisClusterRequestTTL = 1
    """The number of redis-py's own attempts. A retry there could release a connection that another
    thread has taken meanwhile, and threads would get each other's replies."""
    _first_keys: Mapping[str, _FirstKey] = {}
    """Of each write command and `container|subcommand`. Empty until the client has connected."""

    def __init__(self, *args: Any, within_s: float = 30.0, **options: Any) -> None:
        """Connect to the cluster. All other arguments are those of `RedisCluster`."""
        if not 0 < within_s <= _LONGEST_S:
            raise ValueError(f"within_s has to be more than 0, and at most {_LONGEST_S:g}")
        self._within_s = within_s
        super().__init__(*args, **{"socket_timeout": _SOCKET_S} | options)
        # Fetched now: a later lookup could fail after the write was executed.
        self._callbacks = self.get_redis_connection(self.get_random_node()).response_callbacks
        self._first_keys = {
            name: _FirstKey.of(key_specs[0])
            for name, flags, key_specs in _described(self.commands_parser.commands)
            if key_specs and (name in _SCRIPTS or "write" in flags)
            if "blocking" not in flags or name == _MAY_BLOCK
        }

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, once if it writes to keys."""
        words = (*args[0].split(), *args[1:])  # redis-py has names such as "XGROUP CREATE"
        index = self._key_index(words)
        send = super().execute_command
        if index >= len(words):
            return self._repeat(lambda: send(*args, **options), _refused)
        options.pop("target_nodes", None)
        key, token = words[index], secrets.token_bytes(_TOKEN_BYTES)

        def send_once() -> Any:
            # With a given node redis-py does not try again by itself, for any length of time.
            node = self.get_node_from_key(key)
            return send("ERAFT.ONCE", key, token, *words, target_nodes=node, **options)

        reply = self._repeat(send_once, _unanswered)
        for callbacks in (self._callbacks, self.cluster_response_callbacks):
            if args[0] in callbacks:
                reply = callbacks[args[0]](reply, **options)
        return reply

    def _key_index(self, words: Sequence[Any]) -> int:
        """Return the index of the key for a token; one behind the words if they get none."""
        for count in (1, 2):
            name = "|".join(map(_word, words[:count])).lower()
            if (first_key := self._first_keys.get(name)) is not None:
                index = first_key.index_in(words)
                options = map(_word, words[first_key.start : index])
                return len(words) if name == _MAY_BLOCK and "BLOCK" in options else index
        return len(words)

    def _repeat(self, send: Callable[[], Any], repeats: Callable[[Exception], bool]) -> Any:
        """Send a command again after the errors for which `repeats` returns True."""
        until_s = time.monotonic() + self._within_s
        pause_s = 0.0  # after a redirection the next node is known
        while True:
            try:
                return send()
            except Exception as error:
                if not repeats(error):
                    raise
                if time.monotonic() > until_s:
                    text = f"outcome unknown after {self._within_s:g} s"
                    raise exceptions.TimeoutError(text) from error
            time.sleep(pause_s)
            pause_s = _PAUSE_S

    def _execute_pipeline_by_slot(self, command: str, slots_to_args: Mapping[int, Any]) -> Any:
        """Execute a command that redis-py has split, which it does by a pipeline."""
        if command.lower() not in self._first_keys:
            return super()._execute_pipeline_by_slot(command, slots_to_args)
        return [self.execute_command(command, *args) for args in slots_to_args.values()]


def _described(commands: Mapping[str, Any]) -> Iterator[tuple[str, list[str], list[Any]]]:
    """Yield name, flags and key specifications of all commands and subcommands."""
    for name, command in commands.items():
        yield name, list(command["flags"]), command["key_specifications"]
        for entry in command["subcommands"]:  # redis-py leaves these as COMMAND returns them
            yield str_if_bytes(entry[0]), list(map(str_if_bytes, entry[2])), entry[8]


def _fields(reply: Any) -> dict[str, Any]:
    """Return a map of either protocol, with its texts decoded."""
    pairs = reply.items() if isinstance(reply, dict) else zip(reply[::2], reply[1::2], strict=True)
    return {str_if_bytes(name): str_if_bytes(value) for name, value in pairs}


def _word(arg: Any) -> str:
    """Return an argument of any type as a text in upper case."""
    return (arg.decode("latin-1") if isinstance(arg, bytes) else str(arg)).upper()


def _refused(error: Exception) -> bool:
    """Return whether the node has redirected a command or knows no owner, without executing it."""
    return type(error) is exceptions.ClusterError


def _unanswered(error: Exception) -> bool:
    """Return whether a write may have been executed, now or when it was sent before.

    Every error that is not a reply counts, even RuntimeError and AttributeError: redis-py
    raises these if other threads lose their connections or read the slot map meanwhile.
    """
    if isinstance(error, exceptions.ResponseError):
        return isinstance(error, _UNANSWERED) or str(error).startswith(_UNANSWERED_TEXTS)
    return not isinstance(error, _FINAL)
