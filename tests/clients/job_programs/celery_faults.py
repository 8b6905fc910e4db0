"""The app of test_celery_file.py. A task's name says what it does, and files steer it.

$SETTINGS has the app's own settings, and $CONFIGURE the arguments for eraft's file. Without those,
this is a stock Celery that connects to $URL.
"""

import json
import os
import signal
import sys
import time
from pathlib import Path

from celery import Celery, signals
from celery.exceptions import Reject

app = Celery("faults")
if "CONFIGURE" in os.environ:
    import eraft_celery

    eraft_celery.configure(app, **json.loads(os.environ["CONFIGURE"]))
else:
    app.conf.update(broker_url=os.environ["URL"], task_acks_late=True)
app.conf.update(json.loads(os.environ["SETTINGS"]), worker_lost_wait=0.1)


def note(job: object, event: str) -> None:
    with open("journal", "a") as journal:
        journal.write(f"{job} {event}\n")


@signals.worker_ready.connect
def on_ready(**_: object) -> None:
    note(os.getpid(), "ready")


def wait_while(name: str) -> None:
    while Path(name).exists():
        time.sleep(0.02)


@app.task(name="work")
def work(job: str) -> str:
    note(job, "began")
    wait_while("stall")
    wait_while(f"stall-{job}")
    if not Path("mended").exists():
        fail(job)
    note(job, "done")
    return job


def fail(job: str) -> None:
    if job == "kills-process":
        os.kill(os.getpid(), signal.SIGKILL)
    elif job == "kills-worker":
        os.killpg(0, signal.SIGKILL)
    elif job == "exits":
        sys.exit(1)
    elif job == "rejects":
        raise Reject(requeue=True)
    elif job == "retries":
        raise work.retry(countdown=0)
    elif job == "raises":
        raise RuntimeError("as planned")
