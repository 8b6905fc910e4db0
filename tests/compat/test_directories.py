"""What releases have stored opens whole, however their nodes have stopped."""

from pathlib import Path

import pytest

from eraft import databases

from .directories import StoredCluster, unpacked
from .store import (
    AWAITED,
    COLLECTIONS_DATABASE,
    EXPIRING_HASH,
    FAR_MS,
    MOVED_KEY,
    NOTIFICATIONS,
    POPPED,
    READS,
    SCHEDULED,
    SIZE_SETTINGS,
    STANDALONE_SETTINGS,
    WATCHED_QUEUES,
)

pytestmark = pytest.mark.slow


WITH_SIZES = ["8b3574ae standalone-killed", "8b3574ae standalone-stopped"]
WITH_CACHES = ["b3035a2c standalone-killed", "b3035a2c standalone-stopped", *WITH_SIZES]
WITH_SCRIPT_TICKETS = [
    "83fff8b4 killed",
    "83fff8b4 stopped",
    "83fff8b4 standalone-killed",
    "83fff8b4 standalone-stopped",
    "b3035a2c killed",
    "b3035a2c stopped",
    "8b3574ae killed",
    "8b3574ae stopped",
    *WITH_CACHES,
]
WITH_TICKETS = [
    "a67341e8 killed",
    "a67341e8 stopped",
    "a67341e8 standalone-killed",
    "a67341e8 standalone-stopped",
    *WITH_SCRIPT_TICKETS,
]
WITH_COLLECTIONS = [
    "35ac6e2f killed",
    "35ac6e2f stopped",
    "35ac6e2f standalone-killed",
    "35ac6e2f standalone-stopped",
    *WITH_TICKETS,
]
WITH_FUNCTIONS = ["fe358ae killed", "fe358ae stopped", *WITH_COLLECTIONS]
SWEPT = ["a67341e8 standalone-stopped", "83fff8b4 stopped", "b3035a2c stopped"]
"""The clusters that swept all their garbage while they stopped."""
ALL = [
    "b6acc8a killed",
    "b6acc8a stopped",
    "b6acc8a-040397c quarantined",
    "040397c killed",
    "040397c stopped",
    *WITH_FUNCTIONS,
]


@pytest.fixture
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> StoredCluster:
    release, name = request.param.split()
    return StoredCluster(unpacked(release, name, tmp_path))


def check_replicas(cluster: StoredCluster) -> None:
    cluster.settle()
    for gid in cluster.world.table.groups:
        replicas = [it.replicas[gid] for it in cluster.world.nodes.values() if gid in it.replicas]
        cluster.world.until(lambda replicas=replicas: len({it.applied for it in replicas}) == 1)
        first, *others = cluster.rows(gid)
        assert others, f"group {gid} has one replica"
        assert all(rows == first for rows in others), f"the replicas of group {gid} differ"
    assert not any(node.quarantines for node in cluster.world.nodes.values())


@pytest.mark.parametrize("cluster", ALL, indirect=True)
def test_everything_is_there_and_can_be_changed(cluster: StoredCluster) -> None:
    cluster.settle()
    for key, (value, expiry_ms, *kind) in cluster.expected.items():
        found = cluster.on_key(READS[kind[0] if kind else "string"], key)
        if kind == ["zset"] and found:  # early releases have printed scores with 17 digits
            found[1::2] = map(float, found[1::2])
            value[1::2] = map(float, value[1::2])
        assert found == value, key
        assert cluster.on_key("PEXPIRETIME #", key) == expiry_ms
        assert cluster.on_key("SET # new", key) == "OK"
    assert b'"version"' in cluster.world.meta(1, "JOIN", "9", "1", "2", "3")
    cluster.world.until(lambda: not cluster.has_garbage())
    check_replicas(cluster)


@pytest.mark.ci
@pytest.mark.parametrize("cluster", WITH_COLLECTIONS, indirect=True)
def test_queues_and_sweeps_go_on_across_the_end_of_the_upgrade(
    cluster: StoredCluster, request: pytest.FixtureRequest
) -> None:
    world = cluster.world
    if request.node.callspec.id not in SWEPT:
        world.until(cluster.has_garbage)
    cluster.finish_upgrade()
    cluster.settle()
    tag = databases.TAGS[COLLECTIONS_DATABASE].decode() if world.standalone else ""
    queue, stream = f"{tag}list:tall", f"{tag}stream:large"
    jobs, new = cluster.expected[queue][0], [letter * 700 for letter in "abc"]
    assert cluster.on_key(f"RPUSH # {' '.join(new)}", queue) == len(jobs) + len(new)
    assert cluster.on_key("LPOP # 1000", queue) == jobs + new
    ((_, (entry,)),) = cluster.on_key("XREADGROUP GROUP a new COUNT 1 STREAMS # >", stream)
    assert entry == ["6-2", ["field", "element 5", "other", "element 5"]]
    assert cluster.on_key("XACK # b 5-1 7-3", stream) == 1
    assert "".join(sorted(cluster.on_key("CONFIG GET notify-*", queue)[1])) == NOTIFICATIONS
    world.until(lambda: not cluster.has_garbage())
    check_replicas(cluster)


@pytest.mark.parametrize("cluster", WITH_TICKETS, indirect=True)
def test_tickets_lose_no_job_and_fields_keep_their_ttls(
    cluster: StoredCluster, request: pytest.FixtureRequest
) -> None:
    cluster.settle()
    world = cluster.world
    first, other = (
        databases.TAGS[it].decode() if world.standalone else "" for it in (0, COLLECTIONS_DATABASE)
    )
    times = cluster.on_key("HPEXPIRETIME # FIELDS 2 soon kept", other + EXPIRING_HASH)
    assert times == [FAR_MS, -1]
    assert cluster.on_key("LPUSH # new", first + AWAITED) == 1
    world.until(lambda: cluster.on_key("LRANGE # 0 -1", first + AWAITED) == ["new"])
    if "killed" in request.node.callspec.id:  # a node that stops cleanly confirms the job
        world.until(lambda: cluster.on_key("LRANGE # 0 -1", first + POPPED) == ["job"])
    check_replicas(cluster)


@pytest.mark.parametrize("cluster", WITH_SCRIPT_TICKETS, indirect=True)
def test_the_job_of_a_script_returns_and_queues_keep_their_names(
    cluster: StoredCluster, request: pytest.FixtureRequest
) -> None:
    cluster.settle()
    key = (databases.TAGS[0].decode() if cluster.world.standalone else "") + SCHEDULED
    assert cluster.on_key("CONFIG GET watched-queues", key)[1] == WATCHED_QUEUES
    if "killed" in request.node.callspec.id:
        cluster.world.until(lambda: cluster.on_key("ZSCORE # job", key) == "7")


@pytest.mark.parametrize("cluster", WITH_CACHES, indirect=True)
def test_caches_zones_and_sentinels_keep_their_settings(cluster: StoredCluster) -> None:
    cluster.settle()
    key = databases.TAGS[0].decode() + SCHEDULED
    for name, value in STANDALONE_SETTINGS.items():
        assert cluster.on_key(f"CONFIG GET {name}", key) == [name, value]


@pytest.mark.parametrize("cluster", WITH_SIZES, indirect=True)
def test_sizes_and_the_limit_on_returns_keep_their_settings(cluster: StoredCluster) -> None:
    cluster.settle()
    key = databases.TAGS[0].decode() + SCHEDULED
    for name, value in SIZE_SETTINGS.items():
        assert cluster.on_key(f"CONFIG GET {name}", key) == [name, value]


@pytest.mark.parametrize("cluster", ["040397c killed", "040397c stopped"], indirect=True)
def test_users_come_in_with_their_passwords(cluster: StoredCluster) -> None:
    cluster.settle()
    refused = b"-WRONGPASS invalid username-password pair or user is disabled.\r\n"
    assert cluster.call(b"GET", b"early:0", auth=(b"bob", b"wrong")) == refused
    assert cluster.call(b"GET", b"early:0", auth=(b"bob", b"builder")) == b"+OK\r\n$1\r\n0\r\n"
    assert b"NOPERM" in cluster.call(b"GET", b"late:0", auth=(b"bob", b"builder"))


@pytest.mark.ci
@pytest.mark.parametrize("cluster", WITH_FUNCTIONS, indirect=True)
def test_tokens_functions_and_key_rules_still_count(cluster: StoredCluster) -> None:
    cluster.settle()
    moved = MOVED_KEY.encode()
    for token, reply in ((b"early", b":1\r\n"), (b"late", b":2\r\n"), (b"new", b":3\r\n")):
        assert cluster.call(b"ERAFT.ONCE", moved, token, b"INCR", moved) == reply
    assert cluster.call(b"FCALL", b"early_add", b"1", moved, b"10", key=moved) == b":13\r\n"
    assert cluster.call(b"FCALL", b"late_add", b"1", moved, b"10", key=moved) == b":23\r\n"
    ann = (b"ann", b"a")
    assert cluster.call(b"GET", b"early:0", auth=ann) == b"+OK\r\n$1\r\n0\r\n"
    assert cluster.call(b"SET", b"late:0", b"v", auth=ann) == b"+OK\r\n+OK\r\n"
    assert b"NOPERM" in cluster.call(b"SET", b"early:0", b"v", auth=ann)
    assert b"NOPERM" in cluster.call(b"GET", b"late:0", auth=ann)
