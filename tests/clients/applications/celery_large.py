"""Celery's large results, for a worker and as a program that checks them."""

from celery import Celery, chord
from common import URL

app = Celery(broker=URL, backend=URL)


@app.task(name="text")
def text(size: int) -> str:
    return "x" * size


@app.task(name="total")
def total(parts: list[str]) -> int:
    return sum(map(len, parts))


def run(numbers: list[int]) -> list[int]:
    assert len(text.delay(9_000_000).get()) == 9_000_000
    assert chord(text.s(100_000) for _ in range(70))(total.s()).get() == 7_000_000
    # The worker collects the parts, but a message with all of them would be too large.
    assert chord(text.s(1_000_000) for _ in range(40))(total.si(["end"])).get() == 3
    return [number * number for number in numbers]
