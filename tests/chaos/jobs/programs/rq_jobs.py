"""The producer for RQ, with the guide's settings and its `retry`."""

import settings
from journal import produce, work
from rq import Queue, Retry
from rq.cli.helpers import get_redis_from_config

queue = Queue(connection=get_redis_from_config(vars(settings)))
produce(lambda job: queue.enqueue(work, job, job_id=job, retry=Retry(max=3)))
