"""A client of `counter.py` that finds the leader by itself.

    python examples/ask.py NODE,NODE,... add hits 1          (each NODE is the client's host:port)

Prints the answer. Exit status: 0 done, 1 certainly not done, 3 unknown: it may have been done.
"""

import socket
import sys
import time

WAIT_S = 10.0  # an election takes about a second
PAUSE_S = 0.1


def exchange(node: str, line: str) -> str:
    """Send a line to a node and return its answer. What breaks after sending is unknown."""
    host, _, port = node.rpartition(":")
    try:
        connection = socket.create_connection((host, int(port)), timeout=WAIT_S)
    except OSError as error:
        return f"retry {node}: {error}"
    with connection, connection.makefile("rw", encoding="utf-8") as file:
        try:
            print(line, file=file, flush=True)
            return file.readline().rstrip("\n") or f"unknown {node} has closed the connection"
        except OSError as error:
            return f"unknown {node}: {error}"


def ask(nodes: list[str], line: str) -> str:
    """Ask until a node has done it or may have, and repeat only what was certainly not done."""
    deadline = time.monotonic() + WAIT_S
    answer = "retry there is no node to ask"
    for attempt in range(sys.maxsize):
        answer = exchange(nodes[attempt % len(nodes)], line)
        if answer.startswith("leader "):
            answer = exchange(answer.removeprefix("leader "), line)
        if not answer.startswith(("leader ", "retry ")) or time.monotonic() > deadline:
            break
        time.sleep(PAUSE_S)
    return answer


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    found = ask(sys.argv[1].split(","), " ".join(sys.argv[2:]))
    print(found)
    sys.exit({"value": 0, "unknown": 3}.get(found.split()[0], 1))
