"""Tasks for the guide's app: plain ones, chains, chords and retries, all with results."""

from celery import Task, chord
from journal import kind_of, note, produce, work
from tasks import app


@app.task(name="begin")
def begin(job: str) -> str:
    note(job, "ran a task before its last one")
    return job


@app.task(name="finish", bind=True)
def finish(task: Task, job: str) -> str:
    try:
        return work(job)
    except RuntimeError as error:
        raise task.retry(countdown=1) from error


def send(job: str) -> None:
    last = finish.si(job).set(task_id=job)
    canvases = {"chained": begin.s(job) | last, "chord": chord([begin.s(job), begin.s(job)], last)}
    canvases.get(kind_of(job), last).apply_async()


if __name__ == "__main__":
    produce(send)
