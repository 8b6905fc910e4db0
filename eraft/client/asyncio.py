"""The exactly-once clients for asyncio.

These are the counterparts of the classes in `synchronous.py`, which describes their guarantees.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Self

from redis.asyncio import Redis, RedisCluster
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

from eraft.client.known_commands import KnownCommands, parsed
from eraft.client.retries import DEFAULTS, WITHIN_S, Retries, disconnected, refused, unanswered

__all__ = ["ExactlyOnce", "ExactlyOnceRedis"]


class ExactlyOnce(RedisCluster):
    """`eraft.client.ExactlyOnce` as a `redis.asyncio.RedisCluster`.

    The write of a task that is cancelled takes effect at most once.
    """

    RedisClusterRequestTTL = 1
    """The number of redis-py's own attempts. Further ones could arrive after the token has expired.
    """
    _known: KnownCommands | None = None

    def __init__(self, *args: Any, within_s: float = WITHIN_S, **options: Any) -> None:
        """All other arguments are those of `RedisCluster`."""
        super().__init__(*args, **DEFAULTS | options)
        self._retries = Retries(within_s)

    async def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, once if it writes to keys."""
        send = super().execute_command
        once = (await self._learn_commands()).with_token(args)
        if once is None:
            return await self._retries.run_async(lambda: send(*args, **options), refused)
        # `send_once` chooses the node itself, by the key that `with_token` has put second.
        options.pop("target_nodes", None)
        key = once[1]

        async def send_once() -> Any:
            await self.initialize()  # reads the slot map again if the last attempt has failed
            return await send(*once, target_nodes=self.get_node_from_key(key), **options)

        reply = await self._retries.run_async(send_once, unanswered)
        return parsed(reply, args[0], options, self.response_callbacks)

    async def _learn_commands(self) -> KnownCommands:
        if self._known is None:
            await self.initialize()
            self._known = KnownCommands(self.commands_parser.commands)
        return self._known

    async def _execute_pipeline_by_slot(  # type: ignore[override]
        self, command: str, slots_to_args: Mapping[int, Any]
    ) -> Any:
        """Execute a command that redis-py has split, which it does by a pipeline."""
        if not (await self._learn_commands()).is_write(command):
            return await super()._execute_pipeline_by_slot(command, slots_to_args)
        return [await self.execute_command(command, *args) for args in slots_to_args.values()]


class ExactlyOnceRedis(Redis):
    """`eraft.client.ExactlyOnceRedis` as a `redis.asyncio.Redis`."""

    _known: KnownCommands | None = None

    def __init__(self, *args: Any, within_s: float = WITHIN_S, **options: Any) -> None:
        """All other arguments are those of `Redis`."""
        self._retries = Retries(within_s)
        super().__init__(*args, **DEFAULTS | options)
        self.set_retry(Retry(NoBackoff(), 0))

    @classmethod
    def from_url(cls, url: str, *args: Any, within_s: float = WITHIN_S, **options: Any) -> Self:
        """Return a client for a URL such as redis://host:6379/0."""
        client = super().from_url(url, *args, **DEFAULTS | options)
        assert isinstance(client, cls)
        client._retries = Retries(within_s)
        return client

    async def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, once if it writes to keys."""
        send = super().execute_command
        if self._known is None:
            self._known = KnownCommands(await send("COMMAND"))
        if once := self._known.with_token(args):
            reply = await self._retries.run_async(lambda: send(*once, **options), unanswered)
            return parsed(reply, args[0], options, self.response_callbacks)
        if self._known.is_read(args[0]):
            return await self._retries.run_async(lambda: send(*args, **options), disconnected)
        return await send(*args, **options)
