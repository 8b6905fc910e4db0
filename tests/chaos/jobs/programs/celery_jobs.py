"""Tasks with the options of the guide's task: plain ones, chains and retries, all with results."""

from celery import Task
from journal import kind_of, note, produce, work
from tasks import add, app

OPTIONS = {name: getattr(add, name) for name in ("acks_late", "reject_on_worker_lost")}


@app.task(name="begin", **OPTIONS)
def begin(job: str) -> str:
    note(job, "ran the first task of its chain")
    return job


@app.task(name="finish", bind=True, **OPTIONS)
def finish(task: Task, job: str) -> str:
    try:
        return work(job)
    except RuntimeError as error:
        raise task.retry(countdown=1) from error


def send(job: str) -> None:
    signature = begin.s(job) | finish.s() if kind_of(job) == "chained" else finish.s(job)
    signature.apply_async(task_id=job)


if __name__ == "__main__":
    produce(send)
