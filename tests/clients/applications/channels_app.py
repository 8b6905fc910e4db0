"""Django Channels. A job is a message to a group of two, on each layer of channels_redis."""

import asyncio

from channels.layers import BaseChannelLayer
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer
from common import MASTER, NODES, URL, work

GROUP = "room"
# While the sender retries a dead sentinel, an idle receiver would meet the default time-out.
discovery = {"sentinels": NODES, "master_name": MASTER, "socket_timeout": 10}
hosts = [discovery if MASTER else URL]
# The layer on pub/sub misses messages while it connects to another node.
kinds = [RedisChannelLayer] if MASTER else [RedisChannelLayer, RedisPubSubChannelLayer]
# Each member has a layer of its own, as if it were in another process.
groups = [(kind(hosts), kind(hosts)) for kind in kinds]
channels: dict[BaseChannelLayer, str] = {}


async def broadcast(members: tuple[BaseChannelLayer, ...], number: int) -> None:
    for layer in members:
        if layer not in channels:
            channels[layer] = await layer.new_channel()
            await layer.group_add(GROUP, channels[layer])
    message = {"type": "square", "number": number}
    receiving = asyncio.gather(*(layer.receive(channels[layer]) for layer in members))
    await members[0].group_send(GROUP, message)
    assert await receiving == [message] * len(members)


async def run(numbers: list[int]) -> list[int]:
    for number in numbers:
        await asyncio.gather(*(broadcast(members, number) for members in groups))
    return [work(number) for number in numbers]
