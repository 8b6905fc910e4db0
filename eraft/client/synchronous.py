"""The exactly-once clients for programs without asyncio.

These subclasses of redis-py's clients wrap each write in `ERAFT.ONCE key token command...`. The
server executes a command only once for each token, and answers a repeat with the cached reply. So
the client can safely repeat a write whose outcome is unknown. `known_commands.py` decides which
commands get a token, and `retries.py` after which errors they are repeated.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Self

from redis import Redis
from redis.backoff import NoBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry

from eraft.client.known_commands import KnownCommands, parsed
from eraft.client.retries import DEFAULTS, WITHIN_S, Retries, disconnected, refused, unanswered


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
    _known = KnownCommands({})
    """Empty until the client has connected."""

    def __init__(self, *args: Any, within_s: float = WITHIN_S, **options: Any) -> None:
        """Connect to the cluster. All other arguments are those of `RedisCluster`."""
        self._retries = Retries(within_s)
        super().__init__(*args, **DEFAULTS | options)
        # The callbacks are fetched now, because a later lookup could fail after a write was
        # executed.
        self._callbacks = self.get_redis_connection(self.get_random_node()).response_callbacks
        self._known = KnownCommands(self.commands_parser.commands)

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, once if it writes to keys."""
        send = super().execute_command
        once = self._known.with_token(args)
        if once is None:
            return self._retries.run(lambda: send(*args, **options), refused)
        options.pop("target_nodes", None)
        key = once[1]  # `once` is ERAFT.ONCE, the key, the token and the command

        def send_once() -> Any:
            # Naming the node turns off redis-py's own retries, which have no time limit.
            return send(*once, target_nodes=self.get_node_from_key(key), **options)

        reply = self._retries.run(send_once, unanswered)
        return parsed(reply, args[0], options, self._callbacks, self.cluster_response_callbacks)

    def _execute_pipeline_by_slot(self, command: str, slots_to_args: Mapping[int, Any]) -> Any:
        """Execute a command that redis-py has split, which it does by a pipeline."""
        if not self._known.is_write(command):
            return super()._execute_pipeline_by_slot(command, slots_to_args)
        return [self.execute_command(command, *args) for args in slots_to_args.values()]


class ExactlyOnceRedis(Redis):
    """A `Redis` with the guarantees of `ExactlyOnce`, for a cluster in standalone mode.

    It turns the retries of its connection pool off, because these could outlast a token. Reads of
    keys are sent again after a lost connection; other commands without a token are sent only once.
    """

    _known: KnownCommands | None = None

    def __init__(self, *args: Any, within_s: float = WITHIN_S, **options: Any) -> None:
        """All other arguments are those of `Redis`."""
        self._retries = Retries(within_s)
        super().__init__(*args, **DEFAULTS | options)
        self.set_retry(Retry(NoBackoff(), 0))

    @classmethod
    def from_url(cls, url: str, *, within_s: float = WITHIN_S, **options: Any) -> Self:
        """Return a client for a URL such as redis://host:6379/0."""
        client = super().from_url(url, **DEFAULTS | options)
        assert isinstance(client, cls)
        client._retries = Retries(within_s)
        return client

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, once if it writes to keys."""
        send = super().execute_command
        if self._known is None:
            self._known = KnownCommands(send("COMMAND"))
        if once := self._known.with_token(args):
            reply = self._retries.run(lambda: send(*once, **options), unanswered)
            return parsed(reply, args[0], options, self.response_callbacks)
        if self._known.is_read(args[0]):
            return self._retries.run(lambda: send(*args, **options), disconnected)
        return send(*args, **options)
