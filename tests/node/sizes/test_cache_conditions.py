"""Caches on disks that are short or slow, after a snapshot, and among nodes of two versions."""

import pytest

from eraft import features, limits
from eraft._impl import row_codec as codec
from eraft.node.sizes.sized_databases import SizedDatabases
from eraft.node.sizes.victims import Victims
from eraft.shardkv.replay import CHECKPOINTS
from tests.node.clients.steering import transfer
from tests.node.disk.cold_store import apply_everywhere, make_cold, waits
from tests.node.monitoring.site import SAMPLE
from tests.node.relay.fronts import shard_of
from tests.node.sizes.cache_site import BUCKET, SIZE, VALUE, CacheSite
from tests.sim import world as simulated
from tests.sim.conditions import Conditions
from tests.sim.opening import opened
from tests.sim.scenario import SMALL_LOG

pytestmark = pytest.mark.slow


def test_short_disks_refuse_no_worker_whose_queue_in_a_cache_is_not_found_yet(monkeypatch):
    site = CacheSite(monkeypatch)
    site.measure(-1)
    assert b"the room is for jobs" in site.ask("HSET page f v")
    assert site.ask("HSET unacked tag job") == b":1\r\n"


def test_a_follower_that_has_got_a_snapshot_keeps_the_size_as_leader(monkeypatch):
    world = opened(conditions=Conditions(**SMALL_LOG), mode="standalone")
    monkeypatch.setattr("tests.node.monitoring.site.opened", lambda *_, **__: world)
    site = CacheSite(monkeypatch)
    site.write(0.5)
    (away,) = world.others(world.leader(1), site.node_id)
    replica = world.nodes[away].replicas[1]
    generation = replica.rows.generation
    world.isolate(away)
    site.write(2)
    log = world.nodes[world.leader(1)].log.groups[1]
    world.until(lambda: log.base_index > replica.raft.last_index)
    world.heal()
    apply_everywhere(world)
    assert replica.rows.generation > generation
    site.tick(2 * SAMPLE)
    transfer(world, 1, away)
    assert replica.sized[BUCKET].used_bytes == site.size_bytes()
    assert site.write(2) <= 1.25 * SIZE
    assert 0.9 * SIZE <= site.size_bytes() <= SIZE


@pytest.fixture
def cold_site(monkeypatch) -> CacheSite:
    site = CacheSite(monkeypatch, policy="allkeys")
    make_cold(site.world, site.client)
    for node in site.world.nodes.values():  # each round reads this row, so it stays in memory
        node.store.warm.add(codec.data_key(node.replicas[1].rows.data_prefix, CHECKPOINTS[1]))
    return site


@pytest.mark.parametrize(
    "commands",
    [["SET {k}1 new"], ["DEL {k}1"], ["MULTI", "SET {k}1 new", "EXEC"]],
    ids=["overwrite", "removal", "transaction"],
)
def test_the_old_row_of_a_write_to_a_cache_is_prefetched(cold_site, commands):
    cold_site.do(*commands)
    apply_everywhere(cold_site.world)
    for node in cold_site.world.nodes.values():
        node.writing.write_all()
    assert waits(cold_site.world) == [0, 0, 0]


def test_the_rows_of_victims_are_prefetched(cold_site):
    with cold_site.world.acting(cold_site.world.leader(1)) as node:
        node.on_free_disk(node.disk_space.budget.move_mark_bytes)
    cold_site.world.until(lambda: not cold_site.size_bytes())
    apply_everywhere(cold_site.world)
    assert waits(cold_site.world) == [0, 0, 0]


@pytest.mark.parametrize(("protocol", "length"), [(features.CACHES - 1, 3), (features.CACHES, 4)])
def test_evictions_are_announced_only_once_all_nodes_accept_them(monkeypatch, protocol, length):
    monkeypatch.setattr(simulated, "PROTOCOL", protocol)
    world, told = opened(mode="standalone"), []
    monkeypatch.setattr(world.nodes[1].gossip, "announce", told.append)
    world.until(lambda: bool(told))
    assert len(told[0].counts) == length


def size_after_a_write(site: CacheSite) -> int:
    site.do("SET k v")
    return site.size_bytes()


@pytest.mark.ci
@pytest.mark.parametrize("lengths", [(5000, 1), (1, 5000)], ids=["large-first", "large-last"])
def test_a_round_evicts_just_enough_hashes_with_uneven_fields(monkeypatch, lengths):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.write(0.25, "HSET hash:#" + "".join(f" f{n} {'v' * it}" for n, it in enumerate(lengths)))
    victims = Victims(shard_of(site.world, 1).rows, BUCKET)
    assert len(victims.take(4 * 5000, lambda _: True)) == 4


@pytest.mark.ci
@pytest.mark.parametrize(("large", "leaves"), [("05", 256), ("05", 8), ("00 05 13 21 29 37", 8)])
def test_large_fields_in_any_leaf_do_not_empty_a_cache(monkeypatch, large, leaves):
    monkeypatch.setattr("eraft.node.sizes.victims._SEARCHED_LEAVES", leaves)
    site = CacheSite(monkeypatch, size_bytes=0)
    small = " ".join(f"f{n:02} {VALUE[:500]}" for n in range(40))
    for n in range(20):
        site.do(f"HSET h{n} {small}", *(f"HSET h{n} f{it} {VALUE * 30}" for it in large.split()))
    site.tick(3 * SAMPLE)
    size_bytes = site.size_bytes() * 31 // 40
    site.declare(f"1={size_bytes}")
    site.world.until(lambda: site.size_bytes() <= size_bytes)
    site.tick(SAMPLE)
    assert site.do("DBSIZE") == b":15\r\n"


@pytest.mark.ci
def test_the_pages_of_victims_count_towards_the_work_of_a_round(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.write(1, f"HSET hash:# f {VALUE}")
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_ROWS", 64 + 10)
    victims = Victims(shard_of(site.world, 1).rows, BUCKET)
    assert [len(victims.take(SIZE, lambda _: True)) for _ in range(2)] == [3, 13]


@pytest.mark.ci
def test_one_large_field_among_many_does_not_make_a_victim_look_huge(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.do(f"HSET h large {VALUE * 20}" + "".join(f" f{n} {VALUE[:20]}" for n in range(2000)))
    (victim,) = Victims(shard_of(site.world, 1).rows, BUCKET).take(1, lambda _: True)
    assert victim.size_bytes == pytest.approx(site.size_bytes(), rel=0.05)


def test_a_key_of_an_earlier_rounds_sample_stays_if_its_queue_is_found_since(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.write(0.1)
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_ROWS", 15)
    victims = Victims(shard_of(site.world, 1).rows, BUCKET)
    assert victims.take(SIZE, lambda _: True) == []
    assert victims.take(SIZE, lambda _: False) == []


def load_all_but_garbage(sizes: SizedDatabases):
    for size in sizes.by_bucket[BUCKET].ranges[:-1]:
        while not size.is_loaded:
            size.load()
    yield
    sizes._is_loading = False


@pytest.mark.ci
def test_a_cache_that_is_still_being_measured_is_not_emptied(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.write(0.6, f"HSET hash:# {' '.join(f'f{n} {VALUE[:500]}' for n in range(10))}")
    site.tick(3 * SAMPLE)
    with monkeypatch.context() as patch:
        patch.setattr(SizedDatabases, "_load", load_all_but_garbage)
        patch.setattr(limits, "SWEPT_ROWS", 4)
        patch.setattr(limits, "SWEPT_PER_PAGE", 0)
        site.declare(f"1={SIZE}")
        site.tick(3 * SAMPLE)
    site.world.until(lambda: site.size_bytes() <= SIZE)
    site.tick(SAMPLE)
    assert site.size_bytes() >= 0.8 * SIZE


@pytest.mark.ci
@pytest.mark.parametrize("transfers", [False, True], ids=["one-leader", "new-leader"])
def test_slow_sweeps_neither_empty_a_shrinking_cache_nor_stop_its_writers(monkeypatch, transfers):
    site = CacheSite(monkeypatch, size_bytes=4 * SIZE)
    site.write(0.6, f"HSET hash:# {' '.join(f'f{n} {VALUE[:500]}' for n in range(10))}")
    site.tick(3 * SAMPLE)
    monkeypatch.setattr(limits, "SWEPT_ROWS", 4)
    monkeypatch.setattr(limits, "SWEPT_PER_PAGE", 0)
    site.set_caches(f"1={SIZE}")
    site.tick(15)
    if transfers:
        transfer(site.world, 1, site.node_id)
    assert size_after_a_write(site) > 2 * SIZE
    site.world.until(lambda: not shard_of(site.world, 1).state_machine.garbage.pending)
    assert 0.8 * SIZE <= site.size_bytes() <= 1.125 * SIZE


@pytest.mark.ci
def test_writers_do_not_wait_for_growth_that_another_leader_has_admitted(monkeypatch):
    site = CacheSite(monkeypatch)
    world, first = site.world, site.world.leader(1)
    transfer(world, 1, site.node_id)
    site.declare(f"1={4 * SIZE}")
    site.write(3)
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_PAUSES", 0)  # rounds find nothing
    site.declare(f"1={SIZE}")
    transfer(world, 1, first)
    site.tick(2)
    assert size_after_a_write(site) > 3 * SIZE


@pytest.mark.ci
def test_writers_do_not_wait_for_the_old_keys_of_a_new_cache(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0, policy="allkeys")
    site.write(3)
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_ROWS", 16)
    site.set_caches(f"1={SIZE}")
    site.tick(2)
    assert size_after_a_write(site) > 2 * SIZE
