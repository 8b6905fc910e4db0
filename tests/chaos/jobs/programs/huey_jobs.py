"""huey, which has no guide, with the connections of RQ's."""

import settings
from huey import RedisHuey
from journal import produce, work
from rq.cli.helpers import get_redis_from_config

huey = RedisHuey("jobs", connection_pool=get_redis_from_config(vars(settings)).connection_pool)
task = huey.task()(work)

if __name__ == "__main__":
    produce(task)
