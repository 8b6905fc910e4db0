"""Clients with caches at all nodes, in standalone mode. None may keep a stale value in the end."""

from __future__ import annotations

from functools import partial
from itertools import count
from typing import Any

from eraft._impl import row_codec as codec
from eraft.databases import BUCKET_OF, TAGS
from tests.sim.callback_client import CallbackClient
from tests.sim.check_state import Violation
from tests.sim.clients import Histories
from tests.sim.commands import Refusal
from tests.sim.portable_random import PortableRandom

DATABASE = 2
KEYS = [f"cached{number}" for number in range(12)]
PAUSE_US = (2_000, 200_000)
FINISH_TICKS = 100
CALM_TICKS = 40
"""Of further commands once the faults have ended: those empty all caches, right or wrong."""
MODES = ("", "NOLOOP", "OPTIN", "BCAST", "BCAST PREFIX cached NOLOOP")
WRITES = (
    "SET {key} {number}",
    "SET {key} {number} PX 300",
    "SETRANGE {key} 1 {number}",
    "DEL {key}",
    "MULTI; INCR counter; SET {key} {number}; EXEC",
    "EVAL \"return redis.call('SET', KEYS[1], ARGV[1])\" 1 {key} {number}",
)
LIMITS: tuple[dict[str, object], ...] = (
    {},
    {"TRACKED_BYTES": 2000},
    {"CHANGES_FRAME_BYTES": 1, "TRACKING_CHANGES_BYTES": 100},
)


class _Cache:
    """A connection that keeps what it has read, until it is told otherwise."""

    def __init__(self, client: CallbackClient, mode: str) -> None:
        self.client, self.values = client, {}
        self._opt_in = "CLIENT CACHING YES; " if mode == "OPTIN" else ""
        client.on_push = self._on_push
        client.ask(f"HELLO 3; SELECT {DATABASE}; CLIENT TRACKING ON {mode}", bool)

    def read(self, keys: list[str]) -> None:
        self.client.ask(f"{self._opt_in}MGET {' '.join(keys)}", partial(self._on_values, keys))

    def write(self, key: str, request: str) -> None:
        self.values.pop(key, None)
        self.client.ask(request, bool)

    def _on_values(self, keys: list[str], values: Any) -> None:
        if not isinstance(values, Refusal):
            self.values.update(zip(keys, values, strict=True))

    def _on_push(self, push: list[Any]) -> None:
        for key in KEYS if push[1] is None else map(bytes.decode, push[1]):
            self.values.pop(key, None)


class CachingClients:
    """A cache at each node, which is replaced when it is closed. Each also writes."""

    def __init__(self, histories: Histories, rng: PortableRandom) -> None:
        self.limits = rng.choice(LIMITS)
        self._world = histories.world
        self._rng = rng
        self._numbers = count(1)
        self._caches: dict[int, _Cache] = {}
        self._stopped = False
        self._ticks = self._calm_ticks = 0

    def start(self) -> None:
        """Read and write until `stop`."""
        if not self._stopped:
            self._step()
            self._world.later(self._rng.within(PAUSE_US), 0, self.start)

    def _step(self) -> None:
        world, rng = self._world, self._rng
        node_id, key = rng.choice(world.ids), rng.choice(KEYS)
        cache = self._caches.get(node_id)
        if cache is not None and cache.client.is_open:
            if not cache.client.callbacks and rng.random() < 0.5:
                cache.write(key, rng.choice(WRITES).format(key=key, number=next(self._numbers)))
            elif not cache.client.callbacks:
                cache.read([it for it in KEYS if it not in cache.values][:8] or [key])
        elif node_id in world.nodes and node_id not in world.checks.destroyed:
            client = CallbackClient(world, node_id, f"c{next(self._numbers)}")
            self._caches[node_id] = _Cache(client, rng.choice(MODES))

    def stop(self) -> None:
        """Send no more."""
        self._stopped = True

    def finish(self) -> bool:
        """Return whether all caches are right, or have had time enough."""
        if self._calm_ticks < CALM_TICKS:
            self._calm_ticks += 1
            for _ in self._world.ids:
                self._step()
            return False
        if any(it.client.callbacks for it in self._caches.values() if it.client.is_open):
            return False
        stale = self._stale()
        self._ticks += stale is not None
        return stale is not None and (not stale or self._ticks > FINISH_TICKS)

    def check(self) -> None:
        """Check that no cache has a value that the database has not."""
        if stale := self._stale():
            raise Violation(f"fresh caches: {stale[0]}")

    def _stale(self) -> list[str] | None:
        """Return the wrong values in caches, None while the database has no leader."""
        world = self._world
        gid = world.table.owner(BUCKET_OF[DATABASE])
        shard = world.leader(gid) and world.nodes[world.leader(gid)].replicas[gid]
        if not shard or not shard.serves(BUCKET_OF[DATABASE]):
            return None
        found = []
        for cache in self._caches.values():
            for key, value in cache.values.items() if cache.client.is_open else ():
                row_key = codec.data_key(shard.rows.data_prefix, TAGS[DATABASE] + key.encode())
                row = shard.rows.get(row_key)
                if value != (stored := row and codec.decode_row(row)[2]):
                    found.append(f"{cache.client.name} keeps {value!r} for {key}, not {stored!r}")
        return found
