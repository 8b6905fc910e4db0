"""Celery on eraft: the settings, leases for workers, and a limit for tasks that crash.

This file is part of eraft (MIT license), and `eraft celery-file` prints it. It needs only
`celery[redis]`.

    app = Celery("tasks")
    eraft_celery.configure(app, nodes=NODES, username="app", password=PASSWORD, ca="ca.crt")

Celery's transport, kombu, keeps each task that a worker holds in the hash `unacked`. It does not
record which worker that is, so it can only return a task after a fixed time. This file adds two
hashes beside it:

    unacked.eraft.owners   for each task's delivery tag: its worker and its queue
    unacked.eraft.leases   for each worker: a number that the worker keeps changing

Each worker watches the numbers of the others, and returns the tasks of one whose number stands
still. It counts its own successful checks, not seconds, so neither an outage nor a wrong clock
ends a lease.
"""

from __future__ import annotations

import hashlib
import itertools
import json
import logging
import os
import re
import socket
import threading
import time
import uuid
import warnings
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import celery
import kombu
import redis
from billiard.einfo import ExceptionInfo
from celery import bootsteps, signals
from celery.backends import redis as redis_backends
from celery.backends.base import BaseBackend
from celery.concurrency import prefork
from celery.exceptions import Reject, WorkerLostError
from celery.utils.imports import symbol_by_name
from celery.worker import state as worker_state
from kombu.exceptions import OperationalError
from kombu.transport import redis as redis_transport
from kombu.transport import virtual
from kombu.utils.json import dumps
from redis.exceptions import NoPermissionError, RedisError, ResponseError

TESTED_VERSION: Final = "5.7"
"""Of both Celery and kombu. This file relies on private parts of them."""
MAX_CRASHES: Final = 3
"""The counted crashes after which a task is set aside."""
CHECKS: Final = 6
"""A worker renews its lease, and checks those of the others, so often in the time of a lease."""
LEASE_TIMEOUT_S: Final = 5
"""The socket timeout of renewals. They must leave a silent node long before the lease ends."""
BATCH: Final = 500
"""The number of tasks that one command reads or redates."""
FAILED_NOTES: Final = 32
"""How many failed notes a worker keeps looking for. Older ones have the visibility timeout."""
LAST_TRY_POLL_S: Final = 1
CRASHES: Final = "eraft_crashes"
"""The property of a message that counts its crashes. Unlike a header, no retry inherits it."""

logger = logging.getLogger("eraft_celery")


# Settings


def configure(
    app: Any,
    *,
    nodes: Sequence[str] | None = None,
    address: str | None = None,
    username: str = "",
    password: str = "",
    ca: str | None = None,
    database: int = 0,
    timeout_s: float = 70,
    lease_s: float = 60,
) -> None:
    """Use eraft as the broker and the result backend of an app. The app's own settings win.

    Args:
        nodes: HOST:PORT of each node. Celery asks them, as sentinels, which one to use.
        address: HOST:PORT of a load balancer or of a single node, instead of `nodes`.
            Without either, Celery connects to `eraft dev` at 127.0.0.1:6379.
        ca: The file with the certificate of the nodes' CA. It turns TLS on.
        timeout_s: The socket timeout. It should exceed the nodes' `patience_s` by 10 seconds.
        lease_s: How long a worker may be silent before it loses its tasks. Give all workers
            the same value.
    """
    _check_addresses(nodes, address)
    if ca is not None and not os.path.isfile(ca):
        raise ValueError(f"ca: there is no file {ca!r}")
    if not isinstance(database, int) or database < 0:
        raise ValueError(f"database: {database!r} is not the number of a database")
    if lease_s <= 0:
        raise ValueError("lease_s must be positive")
    _warn_of_untested_versions()
    server = _Server(nodes or (), address or "", username, password, ca or "", database)

    def add_settings(source: Any, **_: Any) -> None:
        _add_settings(source, server, timeout_s)

    # Celery loads its settings lazily, and those of Django cannot be read yet.
    app.on_after_configure.connect(add_settings, weak=False)
    if app.configured:
        add_settings(app.conf)
    app.eraft_lease_s = lease_s
    app.steps["consumer"].add(LeaseStep)
    signals.task_prerun.connect(_record_start)


def _check_addresses(nodes: Sequence[str] | None, address: str | None) -> None:
    """Refuse an empty setting too, which would otherwise send the tasks to a local Redis."""
    if nodes is not None and (isinstance(nodes, str) or not nodes or address is not None):
        raise ValueError("give either nodes=[HOST:PORT, ...] or address=HOST:PORT")
    for each in (nodes or ()) if address is None else [address]:
        if not re.fullmatch(r"[^\s/@;]+:\d+", each):
            raise ValueError(f"{each!r} is not HOST:PORT")


def _warn_of_untested_versions() -> None:
    for package in (celery, kombu):
        if not package.__version__.startswith(f"{TESTED_VERSION}."):
            warnings.warn(
                f"eraft_celery was tested with {package.__name__} {TESTED_VERSION}, not with "
                f"{package.__version__}. A newer eraft may print a file for that version.",
                stacklevel=3,
            )


class _Server(NamedTuple):
    """The way to eraft, as `configure` has got it."""

    nodes: Sequence[str]
    address: str
    username: str
    password: str
    ca: str
    database: int

    @property
    def url(self) -> str:
        login = f"{quote(self.username, safe='')}:{quote(self.password, safe='')}@"
        start = login if self.username or self.password else ""
        if self.nodes:
            return ";".join(f"sentinel://{start}{it}/{self.database}" for it in self.nodes)
        scheme = "rediss" if self.ca else "redis"
        return f"{scheme}://{start}{self.address or '127.0.0.1:6379'}/{self.database}"

    @property
    def tls(self) -> dict[str, str] | None:
        return {"ssl_ca_certs": self.ca, "ssl_cert_reqs": "required"} if self.ca else None

    @property
    def options(self) -> dict[str, Any]:
        """The transport options with which a client finds its node."""
        if not self.nodes:
            return {}
        discovery = {
            "username": self.username or None,
            "password": self.password or None,
            "retry": None,  # the next sentinel is asked instead
            "socket_timeout": 1,
            "socket_connect_timeout": 1,
        }
        if self.ca:
            discovery |= {"ssl": True, "ssl_ca_certs": self.ca}
        return {"master_name": "mymaster", "sentinel_kwargs": discovery}


def _add_settings(conf: Any, server: _Server, timeout_s: float) -> None:
    """Add the settings that the app lacks. A dict of options gets the options that it lacks."""
    settings: dict[str, Any] = {
        "task_acks_late": True,
        "task_reject_on_worker_lost": True,
        # A chain ends if Celery cannot send its next task. kombu raises the AttributeError when
        # it has reconnected to declare a queue, and then sends on the channel that it has closed.
        "task_publish_retry_policy": {
            "max_retries": 600,
            "retry_errors": (ResponseError, AttributeError),
        },
    }
    if not conf.broker_url:
        settings |= _broker_settings(server, timeout_s)
    elif server.nodes or server.address:
        warnings.warn("The app's own broker_url overrides eraft_celery's nodes.", stacklevel=1)
    if not conf.result_backend and not conf.value_set_for("result_backend"):
        settings |= _backend_settings(server, timeout_s)
    for name, value in settings.items():
        if not conf.value_set_for(name):
            conf.add_defaults({name: value})
        elif name.endswith(("_options", "_policy")):
            conf[name] = {**value, **(conf[name] or {})}


def _broker_settings(server: _Server, timeout_s: float) -> dict[str, Any]:
    # These end a connection to a dead machine after 10 seconds. Only Linux has all of them.
    tcp = {"TCP_KEEPIDLE": 5, "TCP_KEEPINTVL": 1, "TCP_USER_TIMEOUT": 10_000}
    keepalive = {getattr(socket, name): it for name, it in tcp.items() if hasattr(socket, name)}
    return {
        "broker_url": server.url,
        "broker_use_ssl": server.tls,
        "broker_transport_options": {
            **server.options,
            "socket_timeout": timeout_s,
            "socket_connect_timeout": 2,
            "socket_keepalive": True,
            "socket_keepalive_options": keepalive,
            "health_check_interval": 5,
        },
    }


def _backend_settings(server: _Server, timeout_s: float) -> dict[str, Any]:
    backend = SentinelBackend if server.nodes else RedisBackend
    return {
        "result_backend": f"{__name__}.{backend.__name__}+{server.url}",
        "redis_backend_use_ssl": server.tls,
        "redis_socket_timeout": timeout_s,
        "redis_socket_connect_timeout": 2,
        "result_backend_always_retry": True,
        "result_backend_transport_options": {
            **server.options,
            "additional_connection_errors": [ResponseError],
        },
    }


class PolledChords:
    """The chords of Celery's other backends, which a task checks once a second.

    Celery's own chords for Redis can end without their callback if a connection breaks.
    """

    supports_native_join = False
    apply_chord = BaseBackend.apply_chord
    add_to_chord = BaseBackend.add_to_chord
    on_chord_part_return = BaseBackend.on_chord_part_return
    set_chord_size = BaseBackend.set_chord_size


class RedisBackend(PolledChords, redis_backends.RedisBackend):
    """The result backend for one address."""


class SentinelBackend(PolledChords, redis_backends.SentinelBackend):
    """The result backend for a list of nodes."""


# What is stored in eraft


class Owner(NamedTuple):
    """The entry of a task in the hash of owners."""

    state: str
    """`held`, or `started` once `_record_start` has seen the task begin."""
    worker: str
    queue_key: str

    @classmethod
    def decode(cls, entry: bytes) -> Owner:
        return cls(*entry.decode().split(" ", 2))

    def encode(self) -> str:
        return " ".join(self)


class Store:
    """The commands on the keys of one app. Each may be repeated if its outcome is unknown."""

    # A script, so that a worker finds out at once if it may not run scripts or use these keys.
    _RENEW = """
        redis.call("HSET", KEYS[1], ARGV[1], ARGV[2])
        return redis.call("HGETALL", KEYS[1])
    """
    _FORGET = """
        if redis.call("HGET", KEYS[1], ARGV[1]) == ARGV[2] then
            redis.call("HDEL", KEYS[1], ARGV[1])
        end
    """
    _START = """
        local owner = redis.call("HGET", KEYS[1], ARGV[1])
        if owner then
            redis.call("HSET", KEYS[1], ARGV[1], (string.gsub(owner, "^held", "started")))
        end
    """
    # The removals come last, because a script that fails keeps its earlier writes. Without an
    # element, only the owner goes: a note that has appeared meanwhile is that of a stock worker.
    _MOVE = """
        local unacked, index, owners, leases, list, reasons = unpack(KEYS)
        local tag, owner, worker, beat, push, element, record = unpack(ARGV)
        if redis.call("HGET", owners, tag) ~= owner then return 0 end
        if beat ~= "" and redis.call("HGET", leases, worker) ~= beat then return 0 end
        if element == "" then return redis.call("HDEL", owners, tag) end
        local is_noted = redis.call("HEXISTS", unacked, tag)
        if is_noted == 1 then
            if reasons then redis.call("HSET", reasons, ARGV[8], record) end
            redis.call(push, list, element)
        end
        redis.call("HDEL", unacked, tag)
        redis.call("ZREM", index, tag)
        redis.call("HDEL", owners, tag)
        return is_noted
    """

    def __init__(self, channel: Any) -> None:
        # kombu's own client adds the prefix to only some commands.
        self._client: Any = redis.Redis(connection_pool=channel.pool)
        self._unacked = channel.global_keyprefix + channel.unacked_key
        self._index = channel.global_keyprefix + channel.unacked_index_key
        self._owners = f"{self._unacked}.eraft.owners"
        self._leases = f"{self._unacked}.eraft.leases"

    def disconnect(self) -> None:
        """Let the next command choose its node anew."""
        self._client.connection_pool.disconnect(inuse_connections=False)

    def mark(self, queue_keys: Sequence[str]) -> None:
        """Tell eraft to keep each task of these queues until a worker has noted it."""
        self._client.hset("eraft:notes", mapping=dict.fromkeys(queue_keys, 1))

    def note(self, message: Any, owner: Owner, beat: int, date_s: float) -> None:
        """Write what kombu writes for a popped task, which eraft waits for, and its owner."""
        tag = message.delivery_tag
        route = message.delivery_info["exchange"], message.delivery_info["routing_key"]
        with self._client.pipeline() as transaction:
            transaction.zadd(self._index, {tag: date_s})
            transaction.hset(self._unacked, tag, dumps([message._raw, *route]))
            transaction.hset(self._owners, tag, owner.encode())
            transaction.hset(self._leases, owner.worker, beat)  # others may have forgotten it
            transaction.execute()

    def remove(self, tag: str) -> None:
        try:
            self._remove_from(tag, self._unacked, self._owners)
        except NoPermissionError:
            self._remove_from(tag, self._unacked)

    def _remove_from(self, tag: str, *hashes: str) -> None:
        with self._client.pipeline() as transaction:
            transaction.zrem(self._index, tag)
            for key in hashes:
                transaction.hdel(key, tag)
            transaction.execute()

    def redate(self, tags: Sequence[str], date_s: float) -> None:
        """Change the time from which kombu counts the visibility timeout of these tasks."""
        for start in range(0, len(tags), BATCH):
            dates = dict.fromkeys(tags[start : start + BATCH], date_s)
            self._client.zadd(self._index, dates, xx=True)

    def record_start(self, tag: str) -> None:
        self._client.eval(self._START, 1, self._owners, tag)

    def renew(self, worker: str, beat: int) -> dict[str, bytes]:
        """Renew a lease, and return the number of each lease."""
        words = self._client.eval(self._RENEW, 2, self._leases, self._owners, worker, beat)
        return {name.decode(): it for name, it in zip(words[::2], words[1::2], strict=True)}

    def forget(self, worker: str, beat: bytes) -> None:
        """Delete a lease, unless it was renewed."""
        self._client.eval(self._FORGET, 1, self._leases, worker, beat)

    def tags_of(self, worker: str) -> list[str]:
        entries = self._client.hscan_iter(self._owners, count=BATCH)
        return [tag.decode() for tag, it in entries if it.split(b" ")[1:2] == [worker.encode()]]

    def give_back(self, tag: str, worker: str, way: Return, beat: bytes = b"") -> None:
        """Return a task to its queue, or set it aside, if the worker still has it.

        The `beat` of a dead worker is the last number of its lease. If the lease has another
        number by now, the worker keeps the task.
        """
        with self._client.pipeline() as transaction:
            entry, note = transaction.hget(self._owners, tag).hget(self._unacked, tag).execute()
        if entry is None or (owner := Owner.decode(entry)).worker != worker:
            return
        move = partial(self._move, tag, owner, beat)
        if note is None:  # a worker without this file has returned or finished the task
            move([owner.queue_key], way.push, "")
            return
        message = json.loads(note)[0]
        properties = message["properties"]
        properties["delivery_info"]["redelivered"] = True  # as kombu does
        message["headers"] = {**(message.get("headers") or {}), "redelivered": True}
        has_crashed = way.is_crash or (bool(beat) and owner.state == "started")
        if has_crashed:
            properties[CRASHES] = crashes_of(properties) + 1
        elif beat:
            properties[CRASHES] = crashes_of(properties)  # its next start is recorded
        is_at_limit = has_crashed and properties[CRASHES] >= MAX_CRASHES
        if not (is_at_limit and self._set_aside(message, owner.queue_key, move)):
            move([owner.queue_key], way.push, json.dumps(message))

    def _set_aside(self, message: Any, queue_key: str, move: Callable[..., bool]) -> bool:
        """Move a task to its queue's dead list. Return False if the user may not do that."""
        properties = dict(message["properties"])
        crashes = properties.pop(CRASHES)  # a task that an operator requeues gets all tries again
        element = json.dumps({**message, "properties": properties})
        field = hashlib.sha1(element.encode(), usedforsecurity=False).hexdigest()
        at_ms = int(time.time() * 1000)
        record = {"reason": "crashed", "returns": crashes, "at_ms": at_ms, "command": "RPUSH"}
        keys = [f"eraft:dead:{queue_key}", f"eraft:reasons:{queue_key}"]
        task = message["headers"].get("task"), message["headers"].get("id")
        try:
            if move(keys, "LPUSH", element, json.dumps(record), field):
                logger.error(
                    "Task %r %r has crashed %d times: moved to %r", *task, crashes, keys[0]
                )
        except NoPermissionError as error:
            logger.warning("Task %r %r keeps crashing, and cannot be set aside: %s", *task, error)
            return False
        return True

    def _move(self, tag: str, owner: Owner, beat: bytes, targets: list[str], *args: str) -> bool:
        keys = [self._unacked, self._index, self._owners, self._leases, *targets]
        conditions = tag, owner.encode(), owner.worker, beat
        return bool(self._client.eval(self._MOVE, len(keys), *keys, *conditions, *args))


def crashes_of(properties: dict[str, Any]) -> int:
    crashes = properties.get(CRASHES)
    return crashes if isinstance(crashes, int) else 0


# The lease of a worker


class Return(NamedTuple):
    """The way in which a task goes back to its queue."""

    push: str
    is_crash: bool = False


NEXT: Final = Return("RPUSH")
"""The task is the next to be popped."""
LAST: Final = Return("LPUSH")


@dataclass
class Held:
    """A task for which this worker is responsible."""

    message: Any
    has_crashed: bool = False
    is_done: bool = False
    """Whether its acknowledgement waits in Celery's event loop, which stops in an outage."""


class Lease:
    """The tasks of this worker, and a thread that keeps them and recovers those of dead workers.

    It has connections of its own, and outlives those of Celery.
    """

    def __init__(self, app: Any) -> None:
        self.is_usable = False
        """Whether new tasks come under the lease. Otherwise kombu handles them as usual."""
        self.is_forbidden = False
        """Whether the user lacks a right that the lease needs."""
        self.checks = 0
        """The successful checks since the last failed one."""
        self._app = app
        self._lease_s = app.eraft_lease_s
        self._worker = uuid.uuid4().hex
        self._beats = itertools.count()
        self._held: dict[str, Held] = {}
        self._leaving: dict[str, Return | None] = {}
        """The tasks that are yet to be returned, or with None to be removed."""
        self._failed_notes: deque[str] = deque(maxlen=FAILED_NOTES)
        """The tags of notes that may be stored nevertheless: a frozen node does so much later."""
        self._misses: dict[tuple[str, bytes], int] = {}
        """By worker and number, how many checks in a row have seen that number."""
        self._returning = threading.RLock()
        """Keeps a task from being taken anew while another thread repeats its earlier return."""
        self._redated_s = 0.0
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._run, name="eraft lease", daemon=True)

    def start(self) -> None:
        """Called at each connection of the worker, before it pops."""
        if self._thread.is_alive():
            self.release_idle()
            return
        options = {"socket_timeout": LEASE_TIMEOUT_S, "max_connections": None}
        self._connection = self._app.connection_for_read(transport_options=options)
        self._store = Store(self._connection.channel())
        self.is_usable = True
        self._check()
        self._thread.start()

    def end(self) -> None:
        """Return all tasks, and give up the lease. If that fails, other workers will do it."""
        if not self._thread.is_alive():
            return
        self._ending.set()
        self._thread.join()
        self.is_usable = False
        self._release(list(self._held))
        if not self._leaving and not self.is_forbidden:
            with self._surviving("end its lease"):
                beat = self._store.renew(self._worker, next(self._beats))[self._worker]
                self._recover(self._worker, beat)

    def take(self, store: Store, message: Any, queue_key: str) -> None:
        """Note a popped task through Celery's connection, which must end if that fails."""
        tag = message.delivery_tag
        owner = Owner("held", self._worker, queue_key)
        with self._returning:
            self._leaving.pop(tag, None)
            self._held[tag] = Held(message)
        try:
            store.note(message, owner, next(self._beats), self._date_s())
        except Exception as error:
            self._held.pop(tag, None)
            if not isinstance(error, NoPermissionError):
                self._failed_notes.append(tag)
            raise

    def holds(self, message: Any) -> bool:
        held = self._held.get(message.delivery_tag)
        return held is not None and held.message is message

    def blame(self, message: Any) -> None:
        """Count the task's return, if there is one, as a crash."""
        if held := self._held.get(message.delivery_tag):
            held.has_crashed = True

    def expect_finish(self, message: Any) -> None:
        if held := self._held.get(message.delivery_tag):
            held.is_done = True

    def finish(self, tag: str) -> None:
        self._held.pop(tag, None)
        self._leaving[tag] = None
        self._settle([tag])

    def requeue(self, message: Any) -> None:
        tag = message.delivery_tag
        if self.holds(message) and (held := self._held.pop(tag, None)):
            self._leaving[tag] = LAST._replace(is_crash=held.has_crashed)
            self._settle([tag])

    def release_idle(self) -> None:
        """Return the tasks that do not run. Celery forgets them when it loses its connection."""
        running = {it.message.delivery_tag for it in tuple(worker_state.active_requests)}
        self._release([tag for tag in list(self._held) if tag not in running])

    def _release(self, tags: list[str]) -> None:
        for tag in reversed(tags):  # the oldest task ends up at the front
            if held := self._held.pop(tag, None):
                way = NEXT._replace(is_crash=held.has_crashed)
                self._leaving[tag] = None if held.is_done else way
        self._settle(list(self._leaving))

    def _settle(self, tags: list[str]) -> None:
        """Remove or return these leaving tasks. The next check repeats whatever fails."""
        with self._surviving("acknowledge or return a task"):
            self._try_each(self._settle_one, tags)

    def _settle_one(self, tag: str) -> None:
        try:
            way = self._leaving[tag]
        except KeyError:  # the other thread was faster
            return
        if way is None:
            self._store.remove(tag)
        else:
            with self._returning:
                if self._leaving.get(tag) is way:
                    self._store.give_back(tag, self._worker, way)
        if self._leaving.get(tag) is way:
            self._leaving.pop(tag, None)

    def _run(self) -> None:
        while not self._ending.wait(self._lease_s / CHECKS):
            self._check()

    def _check(self) -> None:
        with self._surviving("renew its lease"):
            self._renew()
        with self._surviving("postpone the visibility timeout"):
            self._redate()
        self._settle(list(self._leaving))
        with self._surviving("return a task whose note has failed"):
            self._try_each(self._return_unless_held, list(self._failed_notes))
        for (worker, beat), misses in self._misses.items():
            if misses > CHECKS:
                with self._surviving("return the tasks of a dead worker"):
                    # Several long recoveries in a row would outlast this worker's own lease.
                    self._store.renew(self._worker, next(self._beats))
                    self._recover(worker, beat)

    def _return_unless_held(self, tag: str) -> None:
        with self._returning:
            if tag not in self._held and tag not in self._leaving:
                self._store.give_back(tag, self._worker, NEXT)

    def _renew(self) -> None:
        try:
            leases = self._store.renew(self._worker, next(self._beats))
        except RedisError as error:
            # Whatever has stopped this worker may have stopped the others too.
            self._misses = {}
            self.checks = 0
            if not isinstance(error, NoPermissionError):
                raise
            self.forbid(error)
        else:
            self._misses = {it: self._misses.get(it, 0) + 1 for it in leases.items()}
            self.checks += 1
            self.is_forbidden = False

    def forbid(self, error: NoPermissionError) -> None:
        if not self.is_forbidden:
            logger.warning("This worker has no lease, and relies on visibility_timeout: %s", error)
        self.is_forbidden = True

    def _date_s(self) -> float:
        """Return a time so far ahead that no visibility timeout, however short, ends before it."""
        return float(time.time() + 2 * self._lease_s)

    def _redate(self) -> None:
        if abs(time.time() - self._redated_s) >= self._lease_s / 2:
            self._store.redate(list(self._held), self._date_s())
            self._redated_s = time.time()

    def _recover(self, worker: str, beat: bytes) -> None:
        tags = self._store.tags_of(worker)
        if tags:
            logger.warning("Returning %d tasks of a worker whose lease has ended", len(tags))
        if self._try_each(lambda tag: self._store.give_back(tag, worker, NEXT, beat), tags):
            self._store.forget(worker, beat)

    def _try_each(self, action: Callable[[str], None], tags: Sequence[str]) -> bool:
        """Act on each task until the next renewal is due. Return whether all are done.

        A task that is malformed or refused does not hold up the others.
        """
        end_s = time.monotonic() + self._lease_s / CHECKS
        refusal: Exception | None = None
        done = 0
        for tag in tags:
            try:
                action(tag)
                done += 1
            except (ResponseError, ValueError, LookupError, TypeError) as error:
                refusal = error
            if time.monotonic() > end_s:
                break
        if refusal:
            raise refusal
        return done == len(tags)

    @contextmanager
    def _surviving(self, action: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # the end of the thread would cost the worker its tasks
            logger.warning("This worker could not %s: %s: %s", action, type(error).__name__, error)
            self._store.disconnect()


# The hooks in Celery and kombu


class LeasedQoS(redis_transport.QoS):
    """kombu's record of a channel's unacknowledged tasks, which hands them to the lease."""

    def __init__(self, channel: Any, lease: Lease) -> None:
        super().__init__(channel)
        self._lease = lease
        self._leased: dict[str, Any] = {}
        """By tag, the messages of this channel that the lease has taken."""
        self._queue = ""
        """The queue of the message that is being delivered."""
        self._consume = channel.basic_consume
        self._deliver = channel.connection._deliver
        channel.basic_consume = self._mark_and_consume
        channel.connection._deliver = self._remember_and_deliver

    def _key(self, queue: str, priority: int) -> str:
        return str(self.channel.global_keyprefix + self.channel._q_for_pri(queue, priority))

    def _is_list(self, queue: str) -> bool:
        """Return False for a broadcast, whose tasks come by pub/sub."""
        return queue not in self.channel._fanout_queues

    def _mark_and_consume(
        self, queue: str, no_ack: bool, callback: Any, *args: Any, **kwargs: Any
    ) -> Any:
        if not no_ack and self._is_list(queue):
            keys = [self._key(queue, it) for it in self.channel.priority_steps]
            try:
                Store(self.channel).mark(keys)
            except ResponseError as error:
                logger.warning("The queue %r is not marked in eraft:notes: %s", queue, error)
        return self._consume(queue, no_ack, partial(self._receive, callback), *args, **kwargs)

    def _receive(self, callback: Any, message: Any) -> Any:
        """Count a crash if Celery fails on a message. Each worker would reconnect or exit."""
        try:
            return callback(message)
        except (RedisError, OperationalError, OSError):
            raise  # an outage is not the message's fault
        except Exception:
            self._lease.blame(message)
            raise

    def _remember_and_deliver(self, message: Any, queue: str) -> None:
        self._queue = queue
        self._deliver(message, queue)

    def append(self, message: Any, delivery_tag: str) -> None:
        if self._take(message):
            self._leased[delivery_tag] = message
            virtual.QoS.append(self, message, delivery_tag)
        else:
            super().append(message, delivery_tag)

    def _take(self, message: Any) -> bool:
        """Return whether the lease has taken a task."""
        lease = self._lease
        if not lease.is_usable or lease.is_forbidden or not self._is_list(self._queue):
            return False
        queue_key = self._key(self._queue, self.channel._get_message_priority(message._raw))
        try:
            lease.take(Store(self.channel), message, queue_key)
        except NoPermissionError as error:
            lease.forbid(error)
            return False
        return True

    def ack(self, delivery_tag: str) -> None:
        if delivery_tag in self._leased:
            self._forget(delivery_tag)
            self._lease.finish(delivery_tag)
        else:
            super().ack(delivery_tag)

    def reject(self, delivery_tag: str, requeue: bool = False) -> None:
        if delivery_tag not in self._leased:
            super().reject(delivery_tag, requeue)
        elif requeue:
            self._lease.requeue(self._forget(delivery_tag))
        else:
            self.ack(delivery_tag)

    def _forget(self, tag: str) -> Any:
        """Make room for another task, and return the message."""
        virtual.QoS.ack(self, tag)
        return self._leased.pop(tag)

    def restore_unacked(self, client: Any = None) -> None:
        """Called when the channel closes. The lease decides about its own tasks."""
        for tag in list(self._leased):
            self._delivered.pop(tag, None)
        if self._delivered:
            super().restore_unacked(client)

    def restore_visible(self, *args: Any, **kwargs: Any) -> None:
        """Apply the visibility timeout, but after an outage first let all workers redate."""
        if self._lease.checks > CHECKS or self._lease.is_forbidden:
            super().restore_visible(*args, **kwargs)


class LeasedRequest:
    """A mixin for Celery's requests, which tells the lease how a task has ended."""

    lease: Lease
    is_cancelled = False
    """Celery has such a flag too, but sets it only after the task may have ended."""

    def cancel(self: Any, *args: Any, **kwargs: Any) -> None:
        self.is_cancelled = True
        try:
            super().cancel(*args, **kwargs)  # type: ignore[misc]
        except NotImplementedError:  # a thread cannot be killed, so the task goes on
            self.is_cancelled = False
            raise

    def acknowledge(self: Any) -> None:
        if self.is_cancelled:  # gevent's pool reports a task that it has killed as a success
            self.reject(requeue=True)
        if not self.acknowledged:
            self.lease.expect_finish(self.message)
        super().acknowledge()  # type: ignore[misc]

    def on_failure(self: Any, exc_info: Any, *args: Any, **kwargs: Any) -> Any:
        crashes = (WorkerLostError, MemoryError, SystemExit, KeyboardInterrupt)
        reasons = worker_state.should_stop, worker_state.should_terminate
        if issubclass(exc_info.type, crashes) and reasons == (None, None):
            self.lease.blame(self.message)
        try:
            return super().on_failure(exc_info, *args, **kwargs)  # type: ignore[misc]
        finally:
            # Celery leaves some failed tasks to the visibility timeout, which a lease prevents.
            self.reject(requeue=True)


class LeaseStep(bootsteps.StartStopStep):
    """The step of a worker's consumer that installs the hooks, and starts and ends the lease."""

    requires = ("celery.worker.consumer.tasks:Tasks",)

    def __init__(self, consumer: Any, **_: Any) -> None:
        transport = consumer.conninfo.transport
        has_notes = consumer.conninfo.transport_options.get("ack_emulation", True)
        self.enabled = isinstance(transport, redis_transport.Transport) and has_notes
        if not self.enabled:
            logger.warning("This worker has no lease: it needs kombu's acknowledgements for Redis")
            return
        self._lease = Lease(consumer.app)
        self._timer = consumer.timer
        self._last_try: Any = None
        """The message of the latest task that has begun its last try."""
        self._connect = consumer.connection_for_read
        self._execute = consumer.on_task_request
        consumer.connection_for_read = self._connect_with_lease
        consumer.on_task_request = self._execute_in_turn
        if not isinstance(consumer.pool, prefork.TaskPool):
            consumer.pool.apply_async = partial(_apply_to_the_end, consumer.pool.apply_async)
        for task in consumer.app.tasks.values():
            bases = LeasedRequest, symbol_by_name(task.Request)
            task.Request = type("Request", bases, {"lease": self._lease})
            task.retry = partial(_retry_or_requeue, task.retry)

    def start(self, _consumer: Any) -> None:
        self._lease.start()

    def shutdown(self, _consumer: Any) -> None:
        self._lease.end()

    def _connect_with_lease(self, *args: Any, **kwargs: Any) -> Any:
        connection = self._connect(*args, **kwargs)
        channel = connection.default_channel
        channel._qos = LeasedQoS(channel, self._lease)
        return connection

    def _execute_in_turn(self, request: Any) -> None:
        """Run one last try at a time, so that no task is set aside for the crashes of another."""
        message = request.message
        if crashes_of(message.properties) < MAX_CRASHES - 1:
            self._execute(request)
        elif self._last_try is not None and self._lease.holds(self._last_try):
            self._timer.call_after(LAST_TRY_POLL_S, self._execute_if_held, (request,))
        else:
            self._last_try = message
            self._execute(request)

    def _execute_if_held(self, request: Any) -> None:
        if self._lease.holds(request.message):
            self._execute_in_turn(request)


def _retry_or_requeue(retry: Any, *args: Any, **kwargs: Any) -> Any:
    """Retry a task. If the retry cannot be sent, return the task, which Celery would drop."""
    try:
        return retry(*args, **kwargs)
    except Reject as rejection:
        if isinstance(rejection.reason, OperationalError | RedisError):
            raise Reject(rejection.reason, requeue=True) from rejection
        raise


def _apply_to_the_end(apply: Any, trace: Any, callback: Any, **options: Any) -> Any:
    """Run a task in a pool without child processes, and report its end in every case.

    Those pools forget a task that ends as `sys.exit` does. Its worker would hold it for ever.
    """

    def run(*args: Any) -> Any:
        try:
            return trace(*args)
        except Exception:
            return ExceptionInfo()

    def report(result: Any) -> None:
        if isinstance(result, ExceptionInfo):
            options["error_callback"](result)
        else:
            callback(result)

    return apply(run, callback=report, **options)


def _record_start(task: Any, **_: Any) -> None:
    """Called in the process that runs a task, just before the task begins.

    A worker's death counts only against the tasks that have begun. To record each start would
    cost a write. So that is done only for a task that has been through a crash before.
    """
    properties = task.request.properties or {}
    if CRASHES in properties:
        with task.app.connection_for_read() as connection:
            Store(connection.default_channel).record_start(properties["delivery_tag"])
