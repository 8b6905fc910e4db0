"""How fast and how reliable the parts of a simulated cluster are."""

from dataclasses import dataclass

from eraft import limits
from tests.sim.portable_random import PortableRandom

Span = tuple[int, int]
"""The least and the greatest value; all between them are equally likely."""


@dataclass(slots=True, kw_only=True)
class Conditions:
    """By default nothing takes time and nothing is lost: for tests that cause their own faults."""

    network_us: Span = (0, 0)
    spike_chance: float = 0.0
    """The probability that data on the network takes `spike_us` longer."""
    spike_us: Span = (0, 0)
    client_us: Span = (0, 0)
    read_bytes: int = 0
    """How much slow clients read at a time; 0 if clients read everything as it comes."""
    dial_us: Span = (0, 0)
    notice_us: Span = (0, 0)
    """How long a node takes to notice that the other end of a connection is gone."""
    disk_us: Span = (0, 0)
    measures_disks: bool = False
    """Whether nodes find out which disks are slow. Otherwise they are as earlier releases."""
    hurries: bool = False
    """Whether new groups have their first election at once, as on real nodes."""
    flush_us: Span = (0, 0)
    read_us: Span = (0, 0)
    """How long a prefetch takes. If it takes time, nodes find their reads slow now and then."""
    turn_us: Span = (0, 0)
    """The delay between an event and the node's turn."""

    drift: float = 0.0
    """How much too fast or too slow the clocks of nodes may run, as a fraction."""

    drop: float = 0.0
    duplicate: float = 0.0
    late: float = 0.0
    """Probabilities for `network.UNRELIABLE` frames, in addition to what happens to connections."""
    late_us: Span = (0, 0)
    fast_path: float = 0.7
    """The probability that messages may take the fast path, which has to make no difference."""
    only_slow_path: frozenset[int] = frozenset()
    """Nodes whose messages never take the fast path, as in earlier releases."""
    asked_twice: float = 0.0
    """The probability that a request to the metaserver arrives a second time."""

    segment_bytes: int = 256 * 1024
    retention_bytes: int = limits.LOG_RETENTION_BYTES
    append_bytes: int = limits.APPEND_SIZE_BYTES
    """The limit on entries in one append."""
    flight_bytes: int = limits.APPEND_BYTES_IN_FLIGHT
    """The limit on entries in flight to a replica."""
    chunk_bytes: int = limits.SNAPSHOT_CHUNK_BYTES
    """The size of a chunk of a snapshot; four chunks are in flight at a time."""
    tail_bytes: int = limits.LOG_TAIL_BYTES
    check_ticks: int = limits.CHECK_TICKS
    election_ticks: int = limits.ELECTION_TICKS
    heartbeat_ticks: int = limits.HEARTBEAT_TICKS
    patience_s: float = 0.0


def conditions_of(rng: PortableRandom) -> Conditions:
    """Draw the conditions of one seed."""
    conditions = Conditions(
        network_us=rng.choice(((100, 500), (200, 5_000), (1_000, 30_000))),
        client_us=rng.choice(((50, 300), (100, 5_000))),
        dial_us=(20_000, 1_000_000),
        notice_us=rng.choice(((100, 1_000), (1_000, 2_000_000))),
        disk_us=rng.choice(((100, 300), (200, 20_000), (2_000, 60_000))),
        flush_us=rng.choice(((10_000, 500_000), (1_000_000, 8_000_000))),
        turn_us=rng.choice(((0, 0), (0, 2_000), (0, 10_000))),
        segment_bytes=rng.choice((8, 16, 64, 256)) * 1024,
        retention_bytes=rng.choice((1024, 32 * 1024, 1 << 30)),
        append_bytes=rng.choice((1, 500, 1 << 20)),
        flight_bytes=rng.choice((400, 1 << 22)),
        tail_bytes=rng.choice((1024, 16 * 1024, 1 << 26)),
        chunk_bytes=rng.choice((200, 2 * 1024, 256 * 1024)),
        check_ticks=rng.choice((5, 20, 100)),
        heartbeat_ticks=rng.choice((2, 4, 4)),
        drift=rng.choice((0.0, 0.0, 0.15)),
        asked_twice=rng.choice((0.0, 0.5)),
    )
    if rng.random() < 0.4:
        conditions.spike_chance = rng.choice((0.001, 0.02))
        conditions.spike_us = (50_000, 1_500_000)
    if rng.random() < 0.4:
        conditions.drop = rng.choice((0.0, 0.02, 0.2))
        conditions.duplicate = rng.choice((0.0, 0.02, 0.2))
        conditions.late = rng.choice((0.0, 0.02, 0.1))
        conditions.late_us = (1_000, rng.choice((50_000, 3_000_000)))
    return conditions
