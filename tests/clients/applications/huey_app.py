"""huey."""

from common import MASTER, NODES, QUEUE, URL, work
from huey import RedisHuey
from redis import Sentinel

name = QUEUE or "huey"
if MASTER:
    master = Sentinel(NODES).master_for(MASTER)
    huey = RedisHuey(name, connection_pool=master.connection_pool)
else:
    huey = RedisHuey(name, url=URL)
square = huey.task()(work)


def run(numbers: list[int]) -> list[int]:
    results = [square(number) for number in numbers]
    return [result.get(blocking=True) for result in results]
