"""Celery. Each job is a chain, so that a worker has to enqueue its second task."""

from celery import Celery
from jobs import HOUR_S, URL, main, work

app = Celery(broker=URL, backend=URL)
app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1, task_default_queue="mail")


@app.task(name="run", bind=True, max_retries=None)
def run(task, job):
    try:
        work(job)
    except RuntimeError as error:
        if not job.startswith("doomed"):
            raise task.retry(countdown=5) from error
        raise


def send(job):
    first = run.si(job + "-first").set(countdown=HOUR_S if job.startswith("later") else None)
    (first | run.si(job)).apply_async(priority=6 if job.endswith("0") else 0)


def counts():
    inspect = app.control.inspect()
    held = (inspect.active(), inspect.reserved(), inspect.scheduled())
    with app.connection() as connection:
        waiting = connection.default_channel.queue_declare("mail").message_count
    active = sum(len(tasks) for it in held for tasks in it.values())
    return {"waiting": waiting, "active": active, "workers": len(inspect.ping())}


if __name__ == "__main__":
    main(send, counts)
