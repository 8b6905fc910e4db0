"""huey, with priorities: its queue is then a sorted set."""

from huey import PriorityRedisHuey
from jobs import HOUR_S, URL, main, work

huey = PriorityRedisHuey("mail", url=URL)
run = huey.task()(work)


def send(job):
    run.schedule((job,), delay=HOUR_S) if job.startswith("later") else run(job)


if __name__ == "__main__":
    main(send, lambda: {"waiting": huey.pending_count(), "scheduled": huey.scheduled_count()})
