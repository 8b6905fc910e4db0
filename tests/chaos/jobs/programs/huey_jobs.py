"""Plain, scheduled and retried tasks for the guide's huey, and their producer."""

from journal import kind_of, produce, work
from tasks import huey

task = huey.task(retries=3, retry_delay=1)(work)


@huey.on_startup()
def requeue_dead_letters() -> None:
    """Do what the guide leaves to an operator. A run starts a consumer once it has ended leases."""
    huey.storage.dlq_requeue()


def send(job: str) -> None:
    huey.enqueue(task.s(job, delay=1 if kind_of(job) == "scheduled" else None))


if __name__ == "__main__":
    produce(send)
