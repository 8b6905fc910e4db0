"""RQ."""

from datetime import timedelta

from jobs import HOUR_S, URL, main, work
from redis import Redis
from rq import Queue, Retry, Worker

queue = Queue("mail", connection=Redis.from_url(URL))


def send(job):
    if job.startswith("later"):
        queue.enqueue_in(timedelta(seconds=HOUR_S), work, job)
    else:
        queue.enqueue(work, job, retry=None if job.startswith("doomed") else Retry(10_000, 5))


def counts():
    return {
        "waiting": queue.count,
        "active": queue.started_job_registry.count,
        "scheduled": queue.scheduled_job_registry.count,
        "failed": queue.failed_job_registry.count,
        "workers": len(Worker.all(queue=queue)),
    }


main(send, counts)
