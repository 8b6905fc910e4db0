"""Celery with its default settings, while first the leader is killed, and then the worker's node.

    eraft cluster start --dir ./try
    python examples/celery_failover.py ./try

The program starts a worker at one follower, and sends tasks through the other. Of the leader's
death Celery notices only a slow reply. Then the worker's own node hangs and dies, and the worker
turns to its second URL. A task that was popped for it meanwhile returns after 10 seconds.
"""

import json
import subprocess
import sys
from pathlib import Path

from celery import Celery
from celery.result import AsyncResult

TASKS = 200

app = Celery("celery_failover")


@app.task
def square(number: int) -> int:
    return number * number


def cluster(directory: Path, *words: str) -> bytes:
    command = [sys.executable, "-m", "eraft", "cluster", *words, "--dir", str(directory)]
    return subprocess.check_output(command)


def find_nodes(directory: Path) -> dict[str, str]:
    """Return the URLs of the nodes by name, first that of the leader of database 0."""
    status = json.loads(cluster(directory, "status", "--json"))
    if status["mode"] != "standalone":
        sys.exit("Celery needs a cluster in standalone mode")
    leader = next(group["leader"] for group in status["groups"] if 0 in group["databases"])
    nodes = sorted(status["nodes"], key=lambda node: node["node_id"] != leader)
    return {f"n{node['node_id']}": f"redis://{node['client']}/0" for node in nodes}


def start_worker(broker: str, backend: str) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "celery", "--quiet", "--app", app.main]
    command += ["--broker", broker, "--result-backend", backend, "worker", "--loglevel", "fatal"]
    return subprocess.Popen(command, cwd=Path(__file__).parent)


def check(results: list[AsyncResult]) -> None:
    assert [result.get() for result in results] == [it * it for it in range(len(results))]


def send_tasks(directory: Path, leader: str, own: str) -> None:
    square.delay(0).get()  # waits until the worker has started
    results = [square.delay(number) for number in range(TASKS // 2)]
    cluster(directory, "kill", leader)
    print(f"sent {TASKS // 2} tasks, and killed the leader {leader}")
    cluster(directory, "restart", leader)
    check(results)

    cluster(directory, "pause", own)
    results += [square.delay(number) for number in range(TASKS // 2, TASKS)]
    cluster(directory, "kill", own)
    print(f"sent {TASKS // 2} more, and killed the worker's own node {own}")
    check(results)
    cluster(directory, "restart", own)
    print(f"all {TASKS} results are right")


def main(directory: Path) -> None:
    urls = find_nodes(directory)
    leader, own, other, *_ = urls
    app.conf.update(broker_url=urls[other], result_backend=urls[other])
    broker = f"{urls[own]};{urls[other]}"
    print(f"the worker uses {broker}")
    with start_worker(broker, urls[other]) as worker:
        try:
            send_tasks(directory, leader, own)
        finally:
            worker.terminate()


if __name__ == "__main__":
    if len(sys.argv) != 2 or not Path(sys.argv[1], "cluster.json").exists():
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
