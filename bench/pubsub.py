"""Benchmarks of pub/sub: the CPU time of a PUBLISH, and of each of many deliveries."""

from __future__ import annotations

import resource
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from bench.clients import KEYS, VALUE_BYTES, LoadFailed
from bench.goals import Figure, Figures, Goal
from bench.pipelines import connected, exchange, receive, windows
from bench.standalone import Standalone
from eraft.tools.bench.measuring import cpu_s
from eraft.tools.cluster_client import admin

CLIENTS, PIPELINE = 64, 16
BURSTS, FAN_OUT_BURSTS = 300, 50
"""In a burst each client sends one pipeline, and then the subscribers read."""
SUBSCRIBERS, FAN_OUT_CLIENTS = 1000, 4

VALUE = b"v" * VALUE_BYTES
# `%04d` has as many bytes as the number that replaces it.
SET, GET = admin.encode("SET", "key:%04d", VALUE), admin.encode("GET", "key:%04d")
PUBLISH = admin.encode("PUBLISH", "news", VALUE[4:] + b"%04d")
MESSAGE_BYTES = len(admin.encode("message", "news", VALUE))


def measure(cluster: Standalone, scale: float) -> Figures:
    """Return the CPU time of all nodes. Commands go to the leader, subscribers to another node."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    bursts, port = round(BURSTS * max(scale, 0.1)), min(cluster.followers())
    with connected(cluster.target().port, CLIENTS) as clients:
        set_us = _cost_us(cluster, clients, SET, b"+OK", bursts)
        get_us = _cost_us(cluster, clients, GET, VALUE, bursts)
        with _subscribed(port, 1) as one:
            publish_us = _cost_us(cluster, clients, PUBLISH, b":", bursts, one)
        with _subscribed(port, SUBSCRIBERS) as many:
            few, bursts = clients[:FAN_OUT_CLIENTS], round(FAN_OUT_BURSTS * scale)
            delivery_us = _cost_us(cluster, few, PUBLISH, b":", bursts, many) / SUBSCRIBERS
    return {
        Figure("SET@64xP16, CPU us"): set_us,
        Figure("GET@64xP16, CPU us"): get_us,
        Figure("PUBLISH@64xP16 to one subscriber, CPU us"): publish_us,
        Figure("  x SET", Goal(3)): publish_us / set_us,
        Figure(f"PUBLISH@4xP16 to {SUBSCRIBERS:,}, CPU us for each"): delivery_us,
        Figure("  x GET", Goal(0.3)): delivery_us / get_us,
    }


@contextmanager
def _subscribed(port: int, count: int) -> Iterator[list[socket.socket]]:
    with connected(port, count) as subscribers:
        for subscriber in subscribers:
            subscriber.sendall(admin.encode("SUBSCRIBE", "news"))
            receive(subscriber, 1, b":1")
        yield subscribers


def _cost_us(
    cluster: Standalone,
    clients: list[socket.socket],
    form: bytes,
    reply: bytes,
    bursts: int,
    subscribers: Sequence[socket.socket] = (),
) -> float:
    """Return the CPU time for one command, with its delivery to all subscribers."""
    size = len(clients) * PIPELINE
    before_s = cpu_s(cluster.pids())
    for first in range(0, bursts * size, size):
        keys = [number % KEYS for number in range(first, first + size)]
        exchange(clients, windows(form, keys, PIPELINE), reply)
        for subscriber in subscribers:
            _skip(subscriber, size * MESSAGE_BYTES)
    cluster.settle()
    return (cpu_s(cluster.pids()) - before_s) / (bursts * size) * 1e6


def _skip(subscriber: socket.socket, size_bytes: int) -> None:
    while size_bytes:
        if not (data := subscriber.recv(size_bytes)):
            raise LoadFailed("a subscriber was disconnected")
        size_bytes -= len(data)
