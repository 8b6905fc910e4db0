"""Celery, with Redis as its broker and for its results."""

from celery import Celery
from common import MASTER, NODES, QUEUE, URL, work

url = ";".join(f"sentinel://{host}:{port}" for host, port in NODES) if MASTER else URL
app = Celery(broker=url, backend=url)
if QUEUE:
    app.conf.task_default_queue = QUEUE
if MASTER:
    app.conf.broker_transport_options = {"master_name": MASTER}
    app.conf.result_backend_transport_options = {"master_name": MASTER}
square = app.task(work)


def run(numbers: list[int]) -> list[int]:
    results = [square.delay(number) for number in numbers]
    return [result.get() for result in results]
