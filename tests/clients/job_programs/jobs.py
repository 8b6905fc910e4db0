"""The job and the command line of the programs in Python; see ../job_libraries.py."""

import json
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

URL = os.environ["URL"]
HOUR_S = 3600


def note(job: str, event: str) -> None:
    with open("journal", "a") as journal:
        journal.write(f"{job} {event}\n")


def work(job: str) -> None:
    note(job, "began")
    if job.startswith("hanging"):
        time.sleep(HOUR_S)
    if job.startswith("doomed") or Path("failing").exists():
        raise RuntimeError("as planned")
    note(job, "done")


def main(send: Callable[[str], object], counts: Callable[[], dict[str, int]]) -> None:
    for job in sys.argv[1:]:
        send(job)
    if not sys.argv[1:]:
        print(json.dumps(counts()))
