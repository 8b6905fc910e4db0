"""Celery, with Redis as its broker and for its results."""

import json

from celery import Celery
from common import MASTER, NODES, URL, note_receipts, work

url = ";".join(f"sentinel://{host}:{port}" for host, port in NODES) if MASTER else URL
app = Celery(broker=url, backend=url)
if MASTER:
    app.conf.broker_transport_options = {"master_name": MASTER}
    app.conf.result_backend_transport_options = {"master_name": MASTER}
square = app.task(work)
note_receipts(("BRPOP",), lambda reply: json.loads(reply[1])["headers"]["id"])


def send(numbers: list[int]) -> None:
    for number in numbers:
        square.apply_async([number], task_id=str(number), ignore_result=True)


def run(numbers: list[int]) -> list[int]:
    results = [square.delay(number) for number in numbers]
    return [result.get() for result in results]
