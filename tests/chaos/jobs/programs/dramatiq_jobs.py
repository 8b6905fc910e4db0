"""Plain, delayed and retried jobs for the guide's broker, and their producer."""

import dramatiq
from actors import broker
from journal import kind_of, produce, work


@dramatiq.actor(broker=broker, min_backoff=500, max_backoff=1000)
def run(job: str) -> None:
    work(job)


def send(job: str) -> None:
    run.send_with_options(args=(job,), delay=1000 if kind_of(job) == "scheduled" else None)


if __name__ == "__main__":
    produce(send)
