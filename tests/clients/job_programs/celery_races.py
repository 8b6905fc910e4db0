"""Interleavings for test_celery_file.py. Each one steps a lease by hand, and asserts its end."""

import json
import threading
from collections.abc import Callable
from typing import Any

from eraft_celery import CHECKS, NEXT, Lease, Store
from faults import app, work

connection = app.connection_for_read()
channel = connection.default_channel
client = channel.client


def new_lease() -> Lease:
    """Return a lease without its thread."""
    lease = Lease(app)
    lease._store = Store(channel)
    return lease


def pop() -> Any:
    return channel.Message(json.loads(client.rpop("celery")), channel=channel)


def take(lease: Lease) -> Any:
    message = pop()
    lease.take(Store(channel), message, "celery")
    return message


def before_next_move(lease: Lease, action: Callable[[], object]) -> None:
    """Act once between the reading of a task and the script that returns it."""
    move = lease._store._move

    def act_and_move(*args: Any) -> bool:
        lease._store._move = move
        action()
        return move(*args)

    lease._store._move = act_and_move


def stock_note_during_a_return() -> None:
    work.delay("a")
    lease = new_lease()
    tag = take(lease).delivery_tag
    channel.qos.restore_by_tag(tag)  # as at the visibility timeout
    before_next_move(lease, lambda: channel.qos.append(pop(), tag))
    lease._store.give_back(tag, lease._worker, NEXT)
    assert client.lrange("celery", 0, -1) == []
    assert client.hexists("unacked", tag)
    assert not client.exists("unacked.eraft.owners")


def pop_during_a_repeated_return() -> None:
    work.delay("a")
    lease = new_lease()
    tag = take(lease).delivery_tag
    del lease._held[tag]
    lease._leaving[tag] = NEXT

    def return_and_take() -> None:
        lease._settle([tag])
        take(lease)

    main = threading.Thread(target=return_and_take)

    def let_main_run() -> None:
        main.start()
        main.join(1)  # it may have to wait for this thread

    before_next_move(lease, let_main_run)
    lease._check()
    main.join()
    assert client.lrange("celery", 0, -1) == []
    assert client.hexists("unacked", tag)


def long_recovery() -> None:
    """Each dead worker may take the time between two renewals."""
    for _ in range(CHECKS):
        work.delay("a")
        take(new_lease())
    lease = new_lease()
    beats = []
    lease._recover = lambda *_: beats.append(client.hget("unacked.eraft.leases", lease._worker))
    for _ in range(CHECKS + 1):
        lease._check()
    assert len(set(beats)) == CHECKS, beats
