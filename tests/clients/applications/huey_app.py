"""huey."""

from common import MASTER, NODES, URL, note_receipts, work
from huey import RedisHuey
from redis import Sentinel

if MASTER:
    master = Sentinel(NODES).master_for(MASTER)
    huey = RedisHuey(connection_pool=master.connection_pool)
else:
    huey = RedisHuey(url=URL)
square = huey.task()(work)
note_receipts(("BRPOP",), lambda reply: huey.deserialize_task(reply[1]).args[0])


def send(numbers: list[int]) -> None:
    for number in numbers:
        square(number)


def run(numbers: list[int]) -> list[int]:
    results = [square(number) for number in numbers]
    return [result.get(blocking=True) for result in results]
