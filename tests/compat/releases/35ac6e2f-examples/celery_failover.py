"""Celery with its default settings, while the leader of its database is killed.

    eraft cluster start --dir ./try --mode standalone
    python examples/celery_failover.py ./try

The program starts a worker and sends tasks, both through a node that does not lead. Celery is told
only the URL of that node, and notices nothing but a slow reply.
"""

import json
import subprocess
import sys
from pathlib import Path

from celery import Celery

TASKS = 200

app = Celery("celery_failover")


@app.task
def square(number: int) -> int:
    return number * number


def cluster(directory: Path, *words: str) -> bytes:
    command = [sys.executable, "-m", "eraft", "cluster", *words, "--dir", str(directory)]
    return subprocess.check_output(command)


def choose_nodes(directory: Path) -> tuple[str, str]:
    """Return the name of the leader of database 0, and the URL of another node."""
    status = json.loads(cluster(directory, "status", "--json"))
    if status["mode"] != "standalone":
        sys.exit("Celery needs a cluster that was made with --mode standalone")
    leader = next(group["leader"] for group in status["groups"] if 0 in group["databases"])
    other = next(node["client"] for node in status["nodes"] if node["node_id"] != leader)
    return f"n{leader}", f"redis://{other}/0"


def start_worker(url: str) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "celery", "--quiet", "--app", app.main]
    command += ["--broker", url, "--result-backend", url, "worker"]
    return subprocess.Popen(command, cwd=Path(__file__).parent)


def send_tasks(directory: Path, leader: str) -> None:
    square.delay(0).get()  # waits until the worker has started
    results = [square.delay(number) for number in range(TASKS // 2)]
    cluster(directory, "kill", leader)
    print(f"sent {len(results)} tasks, and killed the leader {leader}")
    results += [square.delay(number) for number in range(TASKS // 2, TASKS)]
    assert [result.get() for result in results] == [number * number for number in range(TASKS)]
    print(f"all {TASKS} results are right")


def main(directory: Path) -> None:
    leader, url = choose_nodes(directory)
    app.conf.update(broker_url=url, result_backend=url)
    print(f"Celery uses {url}")
    with start_worker(url) as worker:
        try:
            send_tasks(directory, leader)
        finally:
            worker.terminate()
    cluster(directory, "restart", leader)


if __name__ == "__main__":
    if len(sys.argv) != 2 or not Path(sys.argv[1], "cluster.json").exists():
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
