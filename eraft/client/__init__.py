"""Exactly-once writes for redis-py, by idempotency tokens.

`eraft.client.asyncio` has the same two classes for `redis.asyncio`.
"""

from eraft.client.synchronous import ExactlyOnce, ExactlyOnceRedis

__all__ = ["ExactlyOnce", "ExactlyOnceRedis"]
