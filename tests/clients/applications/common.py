"""The addresses and the job of all applications in Python; see ../application.py."""

import os

NODES = [
    (host, int(port)) for host, port in (it.split(":") for it in os.environ["NODES"].split(","))
]
MASTER = os.environ["MASTER"]
QUEUE = os.environ.get("QUEUE")
URL = "redis://{}:{}/0".format(*NODES[0])


def work(number: int) -> int:
    with open(os.environ["JOURNAL"], "a") as journal:
        journal.write(f"{number}\n")
    return number * number
