"""The fields of what a running cluster answers: JSON, INFO, CONFIG, COMMAND, HTTP and metrics."""

import json
import re
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.lifecycle import processes
from tests.cli.local import WAIT_S

ROUTES = ("/", "/cluster.json", "/health", "/metrics", "/ready")
REQUESTS = (
    *("PING", "STATUS", "STATUS KEYS", "STATUS TABLE", "AUTH", "COPY", "RECOVER", "ADOPT"),
    *("META QUERY", "META LOG", "META JOIN", "META OPEN", "META REPLICAS", "META FORGET"),
    *("META LEAVE", "META MOVE", "META REBALANCE", "META WEIGHT", "META CANCEL", "META PAUSE"),
    *("META RESUME", "META RATE", "META HOLD", "META UPGRADE", "META RESERVE"),
    *("META USERS", "META SETUSER", "META DELUSER"),
    *("META DRAIN", "META UNDRAIN", "META REPLENISH"),
)
RARE = {"connections_refused", "messages_refused", "snapshot_chunks_refused", "writes_rejected"}
"""Counters that are there once they have counted something."""
SAMPLED = {"metric eraft_database_clients", "GET /cluster.json .databases[].clients"}
"""Fields that are there once a node has taken a sample while it had a client."""
EVENTS = re.compile(r"(cmdstat|errorstat|latency_percentiles_usec)_.*")
"""Fields that are named after commands and errors."""


def form(value: Any, path: str) -> Iterator[str]:
    """Yield the names in a JSON value; those of nodes, groups and ports are `*`."""
    if isinstance(value, dict):
        for name, inner in value.items():
            if name in RARE:
                continue
            step = f"{path}.{'*' if re.fullmatch(r'[0-9.:-]+', name) else name}"
            yield step
            yield from form(inner, step)
    elif isinstance(value, list):
        for inner in value:
            yield from form(inner, path + "[]")


def info(text: str) -> Iterator[str]:
    for line in text.splitlines():
        name, colon, value = line.partition(":")
        if colon and name not in RARE:
            name = EVENTS.sub(r"\1_*", name)
            yield f"INFO {name}"
            yield from (
                f"INFO {name} {it.partition('=')[0]}" for it in value.split(",") if "=" in it
            )
        elif line.startswith("#"):
            yield f"INFO {line}"


def commands(found: Any) -> Iterator[str]:
    for it in found:
        for count in {it[1], abs(it[1])}:  # a negative arity allows that number too
            yield f"command {it[0].decode()} with {count} words"
        yield from commands(it[9] if len(it) > 9 else ())


def client_port(where: str) -> Iterator[str]:
    with admin.Connection(where) as client:
        found: Any = client.call("INFO", "everything")
        yield from info(found.decode())
        found = client.call("CLUSTER", "INFO")
        yield from (
            f"CLUSTER INFO {line.partition(':')[0]}" for line in found.decode().splitlines()
        )
        found = client.call("CLIENT", "INFO")
        yield from (f"CLIENT INFO {word.partition('=')[0]}" for word in found.decode().split())
        found = client.call("CONFIG", "GET", "*")
        yield from (f"CONFIG {name.decode()}" for name in found[::2])
        yield from commands(client.call("COMMAND"))


def admin_port(where: str) -> Iterator[str]:
    yield from form(admin.ask(where, "STATUS", "KEYS"), "STATUS ")
    yield from form(admin.ask(where, "META", "QUERY"), "META QUERY ")
    for words in REQUESTS:
        try:
            with admin.Connection(where) as operator:
                operator.call(*words.split(), *(["?", "?", "?"] if " " in words else []))
        except admin.Refused as error:  # of a request that is known, its arguments
            if re.search(
                r"unknown (command|subcommand|operation)|try META", str(error), re.IGNORECASE
            ):
                continue
        yield f"admin port {words}"


def http_port(where: str) -> Iterator[str]:
    for route in ROUTES:
        try:
            with urllib.request.urlopen(f"http://{where}{route}", timeout=WAIT_S) as answer:
                body = answer.read().decode()
        except urllib.error.HTTPError as error:
            if error.code == 404:
                continue
            body = ""
        yield f"GET {route}"
        if route == "/cluster.json":
            yield from form(json.loads(body), "GET /cluster.json ")
        for name, labels in re.findall(r"^(\w+)(?:{(.*)})? \S+$", body, re.MULTILINE):
            if route == "/metrics":
                yield f"metric {name}"
                yield from (f"metric {name} {label}" for label in re.findall(r'(\w+)="', labels))


def of_cluster(directory: Path, status: str) -> set[str]:
    """Return all fields; `status` is what `eraft status --json` has printed."""
    file = json.loads((directory / "cluster.json").read_bytes())
    found = {*form(file, "cluster.json "), *form(json.loads(status), "eraft status --json ")}
    for node in file["nodes"]:
        with admin.Connection(node["client"]) as client:
            for n in range(40):  # some of them are on this node
                client.pipeline(admin.encode("SET", f"key{n}", 1, "EX", 1000), 1)

    def counted() -> bool:  # the node counts keys once it was asked
        for node in file["nodes"]:
            found.update(client_port(node["client"]))
        return "INFO db0 keys" in found

    def sampled() -> bool:
        found.update(http_port(file["nodes"][0]["http"]))
        return found >= SAMPLED

    assert processes.wait_until(counted, WAIT_S), "INFO has no keys"
    with admin.Connection(file["nodes"][0]["client"]):
        assert processes.wait_until(sampled, WAIT_S), SAMPLED - found
    for node in file["nodes"]:
        found.update(admin_port(node["admin"]))
        found.update(http_port(node["http"]) if node.get("http") else ())
    return found
