"""Exactly-once writes for redis-py, by idempotency tokens."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Mapping
from typing import Any, Final

from redis import exceptions
from redis.cluster import RedisCluster

from eraft import limits

__all__ = ["ExactlyOnce"]

_LONGEST_S: Final = limits.TOKEN_MS / 1000 / 2
"""The last attempt may take as long again before its token is forgotten."""
_PAUSE_S: Final = 0.1
_SOCKET_S: Final = 5.0
"""The default of newer redis-py. Older ones wait for ever for a node that hangs."""
_TOKEN_BYTES: Final = 16
_SCRIPTS: Final = {"eval": 3, "evalsha": 3, "fcall": 3}
"""The index of each script command's first key. COMMAND reports neither keys nor writes for
them."""
_FINAL: Final = (exceptions.AuthenticationError, exceptions.DataError, UnicodeError)
"""Permanent errors, which are not retried."""
_UNANSWERED: Final = (exceptions.ClusterError, exceptions.TryAgainError)
_UNANSWERED_TEXTS: Final = ("TIMEOUT", "MISCONF")


class ExactlyOnce(RedisCluster):
    """A `RedisCluster` that retries each write with an idempotency token until it is answered.

    So a write takes effect once, and has its own reply, also if connections break or leaders die
    meanwhile. If there is no reply within `within_s` seconds, at most 60, `TimeoutError` says that
    the outcome is unknown. Any other error is the reply to the write.

    Reads are sent as they are. So are:

    - pipelines and transactions, also those of `transaction()`
    - scripts without keys
    - commands without keys, such as FLUSHALL

    Commands that redis-py splits by hash slots, such as `delete` with several keys, are executed
    once for each slot.
    """

    RedisClusterRequestTTL = 1
    """The number of redis-py's own attempts. A retry there could release a connection that another
    thread has taken meanwhile, and threads would get each other's replies."""
    _first_keys: Mapping[str, int] = {}
    """The index of the first key of each write command. Empty until the client has connected."""

    def __init__(self, *args: Any, within_s: float = 30.0, **options: Any) -> None:
        """Connect to the cluster. All other arguments are those of `RedisCluster`."""
        if not 0 < within_s <= _LONGEST_S:
            raise ValueError(f"within_s has to be more than 0, and at most {_LONGEST_S:g}")
        self._within_s = within_s
        super().__init__(*args, **{"socket_timeout": _SOCKET_S} | options)
        # Fetched now: a later lookup could fail after the write was executed.
        self._callbacks = self.get_redis_connection(self.get_random_node()).response_callbacks
        self._first_keys = _SCRIPTS | {
            name: command["first_key_pos"]
            for name, command in self.commands_parser.commands.items()
            if "write" in command["flags"]
        }

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, once if it writes to keys."""
        name = args[0].lower()
        index = self._first_keys.get(name, 0)
        send = super().execute_command
        if not 0 < index < len(args) or (name in _SCRIPTS and int(args[2]) == 0):
            return self._repeat(lambda: send(*args, **options), _refused)
        options.pop("target_nodes", None)
        key, token = args[index], secrets.token_bytes(_TOKEN_BYTES)

        def send_once() -> Any:
            # With a given node redis-py does not try again by itself, for any length of time.
            node = self.get_node_from_key(key)
            return send("ERAFT.ONCE", key, token, *args, target_nodes=node, **options)

        reply = self._repeat(send_once, _unanswered)
        for callbacks in (self._callbacks, self.cluster_response_callbacks):
            if args[0] in callbacks:
                reply = callbacks[args[0]](reply, **options)
        return reply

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
