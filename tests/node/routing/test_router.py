"""Routing decisions: each case by hand, and random events for what must never happen."""

from dataclasses import replace
from functools import cache

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft import limits
from eraft._impl import resp
from eraft.metaserver.table import ConfigTable
from eraft.node.replica.proposals import CLUSTER_DOWN
from eraft.node.routing.router import (
    NOT_SERVED,
    TRY_AGAIN,
    Decision,
    Hold,
    Moved,
    Refuse,
    Router,
    Serve,
)
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.ownership import Ownership, Run, State
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from eraft.types import BUCKETS
from tests.node.routing.small_table import table as table_of
from tests.sim.world import World

ME = 1
LAST = BUCKETS - 1


@cache
def cluster() -> World:
    """Node 1 leads group 1, and follows node 2 in group 2. No group has buckets yet."""
    world = World(nodes=2)
    world.until(lambda: world.ready(0))
    for gid in (1, 2):
        assert world.meta(1, "JOIN", str(gid), "1", "2").startswith(b"$")
        world.until(lambda gid=gid: gid in world.nodes[gid].replicas)
        with world.acting(gid) as node:
            node.replicas[gid].raft.campaign()
            node.turn.touch(node.replicas[gid])
        world.until(lambda gid=gid: world.leader(gid) == gid and world.ready(gid))
    return world


def replicas() -> dict[int, ShardReplica]:
    """Return the replicas of node 1 by group, as they were at first."""
    found = dict(cluster().nodes[ME].router.groups)
    for replica in found.values():
        replica.ownership = Ownership(ReplicaRows(MemoryStore(), generation=1))
        replica.serving = replica.led
    return found


def own(replica: ShardReplica, start: int, end: int, state: State = State.OWNED) -> None:
    replica.ownership.set(Run(start, end, state))


def table(
    buckets: tuple[tuple[int, int, int], ...] = ((0, 5460, 1), (5461, 10922, 2), (10923, LAST, 3)),
    unreachable: tuple[int, ...] = (),
) -> ConfigTable:
    """Nodes 1 to 4; group 1 on 1, 2, 3, group 2 on 2, 3, 1, group 3 on 2, 3, 4."""
    known = table_of({1: (1, 2, 3), 2: (2, 3, 1), 3: (2, 3, 4)}, *buckets)
    hidden = {n: replace(known.nodes[n], client="") for n in unreachable if n in known.nodes}
    return replace(known, nodes=known.nodes | hidden)


@pytest.fixture
def router() -> Router:
    """Node 1 leads group 1 and owns its buckets, node 2 leads group 2, node 4 group 3."""
    made = Router(ME)
    made.set_table(table())
    made.groups = replicas()
    own(made.groups[1], 0, 5460)
    own(made.groups[2], 5461, 10922)
    made.note_lead(1, 7, ME, 100.0)
    made.note_lead(2, 7, 2, 100.0)
    made.note_lead(3, 7, 4, 100.0)
    return made


def route(router: Router, bucket: int, now_s: float = 100.0, **how: bool) -> Decision:
    return router.route(
        bucket, now_s, write=how.get("write", True), readonly=how.get("readonly", False)
    )


def moved(bucket: int, node_id: int) -> Moved:
    return Moved(resp.ReplyError(b"MOVED %d 10.0.0.%d:700%d" % (bucket, node_id, node_id)))


HELD = Hold(CLUSTER_DOWN)


# Serving


@pytest.mark.parametrize("bucket", [0, 5460])
def test_a_leader_serves_what_it_owns(router: Router, bucket: int) -> None:
    assert route(router, bucket) == Serve(1)


def test_a_leader_serves_what_it_exports(router: Router) -> None:
    own(router.groups[1], 9, 9, State.EXPORTING)
    assert route(router, 9) == Serve(1)


def test_a_leader_without_its_first_entry_holds(router: Router) -> None:
    router.groups[1].serving = False
    assert route(router, 0) == HELD


def test_a_leader_that_has_not_taken_its_share_yet_holds(router: Router) -> None:
    own(router.groups[1], 0, 5460, State.NONE)
    assert route(router, 0) == HELD


@pytest.mark.parametrize("owner", [0, 3])
def test_applied_ownership_outranks_an_old_table(router: Router, owner: int) -> None:
    buckets = ((0, 99, owner), (100, LAST, 1)) if owner else ((100, LAST, 1),)
    router.set_table(table(buckets))
    assert route(router, 50) == Serve(1)


def test_a_new_table_takes_effect_only_when_applied(router: Router) -> None:
    router.set_table(table(((0, LAST, 1),)))
    assert route(router, 16000) == HELD
    own(router.groups[1], 16000, 16000)
    assert route(router, 16000) == Serve(1)


# Elsewhere


@pytest.mark.parametrize(("bucket", "node_id"), [(5461, 2), (10922, 2), (10923, 4), (LAST, 4)])
@pytest.mark.parametrize("write", [True, False])
@pytest.mark.parametrize("readonly", [True, False])
def test_another_leader_is_named_with_the_true_slot(
    router: Router, bucket: int, node_id: int, write: bool, readonly: bool
) -> None:
    del router.groups[2]  # a follower serves readers that allow it
    assert route(router, bucket, write=write, readonly=readonly) == moved(bucket, node_id)


def test_a_client_with_tls_is_sent_to_a_port_with_tls(router: Router) -> None:
    decision = router.route(5461, 100.0, write=True, readonly=False, encrypted=True)
    assert decision == Moved(resp.ReplyError(b"MOVED 5461 10.0.0.2:8002"))


def test_a_follower_serves_readers_that_allow_it(
    router: Router, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert route(router, 6000, write=False, readonly=True) == Serve(2)
    assert route(router, 6000, write=True, readonly=True) == moved(6000, 2)
    assert route(router, 6000, write=False, readonly=False) == moved(6000, 2)
    monkeypatch.setattr(cluster().nodes[ME].peers[2], "connected", False)
    assert route(router, 6000, write=False, readonly=True) == moved(6000, 2)


def test_a_follower_names_the_leader_of_what_its_table_does_not_know_yet(router: Router) -> None:
    router.set_table(table(()))
    assert route(router, 6000) == moved(6000, 2)


def test_a_bucket_without_an_owner(router: Router) -> None:
    router.set_table(table(((0, 10, 1),)))
    assert route(router, 12000) == Refuse(NOT_SERVED)
    assert bytes(NOT_SERVED) == b"CLUSTERDOWN Hash slot not served"


def test_nothing_is_known() -> None:
    assert route(Router(ME), 0) == Refuse(NOT_SERVED)


def test_no_leader_known(router: Router) -> None:
    router.leads.clear()
    assert route(router, 6000) == HELD


def test_a_node_that_says_it_leads_no_more_is_not_named(router: Router) -> None:
    router.note_leads(2, [(9, 3)], 100.0)
    assert route(router, 6000) == HELD
    assert route(router, 11000) == moved(11000, 4)
    router.note_leads(2, [(2, 7)], 100.1)
    assert route(router, 6000, 100.1) == moved(6000, 2)


def test_a_lead_ages(router: Router) -> None:
    just, late = 100.0 + limits.LEAD_STALE_S, 100.01 + limits.LEAD_STALE_S
    assert route(router, 6000, just) == moved(6000, 2)
    assert route(router, 6000, late) == HELD
    router.note_lead(2, 7, 2, late)
    assert route(router, 6000, late) == moved(6000, 2)


def test_a_lead_across_a_broken_link(router: Router) -> None:
    router.on_link_down(2)
    assert route(router, 6000) == HELD
    assert not router.reachable(2)
    router.on_link_up(2)
    assert route(router, 6000) == moved(6000, 2)


def test_a_higher_term_wins(router: Router) -> None:
    router.note_lead(2, 8, 3, 100.0)
    assert route(router, 6000) == moved(6000, 3)


@pytest.mark.parametrize("term", [6, 7])
def test_a_claim_that_is_not_newer_is_ignored(router: Router, term: int) -> None:
    router.note_lead(2, term, 3, 101.0)
    assert route(router, 6000) == moved(6000, 2)
    assert router.leads[2].heard_s == 100.0


def test_an_old_claim_of_the_same_node_does_not_renew(router: Router) -> None:
    router.note_lead(2, 6, 2, 102.0)
    assert router.leads[2] == (7, 2, 100.0)


def test_a_claim_that_is_not_renewed_does_not_outrank_the_leader(router: Router) -> None:
    late = 100.01 + limits.LEAD_STALE_S
    router.note_lead(2, 1 << 61, 3, 100.0)
    router.note_lead(2, 7, 2, 101.0)
    assert router.leader(2, 101.0) == 3
    router.note_lead(2, 7, 2, late)
    assert router.leader(2, late) == 2


def test_a_claim_that_is_withdrawn_does_not_outrank_the_leader(router: Router) -> None:
    router.note_leads(3, [(2, 1 << 61)], 100.0)
    router.note_leads(3, [], 100.1)
    assert router.leader(2, 100.1) == 0
    router.note_lead(2, 7, 2, 100.2)
    assert router.leader(2, 100.2) == 2


def test_only_a_member_leads(router: Router) -> None:
    router.note_lead(2, 1 << 61, 4, 100.0)
    router.note_lead(99, 1, 4, 100.0)
    assert router.leader(2, 100.0) == 2
    assert 99 not in router.leads


def test_never_moved_to_itself(router: Router) -> None:
    router.note_lead(2, 8, ME, 100.0)  # it leads, but has not applied its first entry
    assert route(router, 6000) == HELD


def test_never_moved_to_a_node_without_an_address_for_clients(router: Router) -> None:
    router.set_table(table(unreachable=(2,)))
    assert route(router, 6000) == HELD


def test_an_ipv6_address_has_no_brackets(router: Router) -> None:
    known = table()
    nodes = {**known.nodes, 2: replace(known.nodes[2], client="[fe80::1]:7002")}
    router.set_table(replace(known, nodes=nodes))
    assert route(router, 6000) == Moved(resp.ReplyError(b"MOVED 6000 fe80::1:7002"))


# Leaders


def test_leader(router: Router) -> None:
    assert router.leader(1, 100.0) == ME
    assert router.leader(2, 100.0) == 2
    assert router.leader(2, 200.0) == 0
    assert router.leader(9, 100.0) == 0
    assert router.leader(1, 200.0) == ME  # it serves, and needs no claim
    router.groups[1].serving = False
    assert router.leader(1, 200.0) == 0


def test_the_master_is_the_last_known_leader(router: Router) -> None:
    assert [router.master(gid) for gid in (1, 2, 3)] == [1, 2, 4]
    router.note_lead(2, 8, 3, 50.0)
    assert router.master(2) == 3
    router.leads.clear()
    assert [router.master(gid) for gid in (1, 2, 3)] == [1, 2, 2]


def test_the_master_can_be_reached_if_any_other_node_can(router: Router) -> None:
    members = router.table.groups[2].node_ids
    leader, other = (node_id for node_id in members if node_id != ME)
    router.note_lead(2, 8, leader, 100.0)
    router.on_link_down(leader)
    assert router.master(2) == other
    router.on_link_down(other)
    assert router.master(2) == leader
    router.on_link_up(other)
    router.note_lead(2, 9, other, 100.0)
    assert router.master(2) == other


def test_a_member_that_is_out_does_not_lead(router: Router) -> None:
    known = table()
    group = known.groups[3]
    left = replace(group, replicas=group.replicas[:2])
    router.set_table(replace(known, groups={**known.groups, 3: left}))
    assert router.leader(3, 100.0) == 0
    assert router.master(3) == 2


# Ownership


def test_claim_takes_what_the_opening_assigned(router: Router) -> None:
    ownership = Ownership(ReplicaRows(MemoryStore(), generation=1))
    assert router.claim(1, ownership) == [b"_OWN", b"1", b"0", b"5460"]
    ownership.set(Run(0, 5460, State.OWNED))
    assert router.claim(1, ownership) is None


def test_claim_leaves_what_the_group_ever_had(router: Router) -> None:
    router.set_table(table(((0, 9, 1), (20, 29, 1))))
    ownership = Ownership(ReplicaRows(MemoryStore(), generation=1))
    ownership.set(Run(3, 3, State.GONE))
    ownership.set(Run(20, 28, State.FROZEN))
    assert router.claim(1, ownership) == [b"_OWN", b"1", *b"0 2 4 9 29 29".split()]
    assert router.claim(2, ownership) is None
    assert router.claim(9, ownership) is None


def test_admission_follows_ownership_and_leadership() -> None:
    admit = bytearray(BUCKETS)
    shared = memoryview(admit)  # as the parsers hold it: it cannot be resized
    first, second = replicas().values()
    second.serving = True
    own(first, 0, 10)
    own(first, 20, 20)
    own(first, 21, 21, State.EXPORTING)
    own(first, 22, 22, State.FROZEN)
    own(second, LAST, LAST)
    Router.admit_table(admit, 1, first, True)
    Router.admit_table(admit, 255, second, True)
    assert bytes(shared) == b"\1" * 11 + bytes(9) + b"\1\1" + bytes(BUCKETS - 23) + b"\xff"

    own(first, 5, 10, State.GONE)
    Router.admit_table(admit, 1, first, True)
    assert bytes(shared) == b"\1" * 5 + bytes(15) + b"\1\1" + bytes(BUCKETS - 23) + b"\xff"

    first.serving = False
    Router.admit_table(admit, 1, first, True)
    assert bytes(shared) == bytes(BUCKETS - 1) + b"\xff"

    Router.admit_table(admit, 255, second, False)
    assert bytes(shared) == bytes(BUCKETS)


# What must never happen

GIDS = st.sampled_from([1, 2, 3])
NODES = st.integers(1, 5)
EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("lead"), GIDS, st.integers(1, 4), NODES),
        st.tuples(
            st.just("leads"), NODES, st.lists(st.tuples(GIDS, st.integers(1, 4)), max_size=3)
        ),
        st.tuples(st.just("down"), NODES),
        st.tuples(st.just("up"), NODES),
        st.tuples(st.just("later"), st.floats(0, 4)),
        st.tuples(st.just("own"), st.sampled_from([1, 2]), st.sampled_from(list(State))),
        st.tuples(st.just("serving"), st.sampled_from([1, 2]), st.booleans()),
        st.tuples(
            st.just("table"),
            st.sampled_from([(), ((0, LAST, 1),), ((0, 7, 2), (8, LAST, 3))]),
            st.lists(NODES, max_size=2).map(tuple),
        ),
    ),
    max_size=25,
)


@pytest.mark.slow
@given(EVENTS, st.sampled_from([0, 7, 8, LAST]))
def test_whatever_happens(events: list[tuple[object, ...]], bucket: int) -> None:
    """Only a serving owner serves; no client is sent to this node, to a dead one or nowhere."""
    router, now_s = Router(ME), 0.0
    router.groups = replicas()
    router.groups[1].serving = False
    down: set[object] = set()
    for kind, *event in events:
        match kind, event:
            case "lead", [int(gid), int(term), int(node_id)]:
                router.note_lead(gid, term, node_id, now_s)
            case "leads", [int(node_id), list(leads)]:
                router.note_leads(node_id, leads, now_s)
            case "down", [int(node_id)]:
                router.on_link_down(node_id)
                down.add(node_id)
            case "up", [int(node_id)]:
                router.on_link_up(node_id)
                down.discard(node_id)
            case "later", [float(seconds)]:
                now_s += seconds
            case "own", [int(gid), State() as state]:
                own(router.groups[gid], bucket, bucket, state)
            case "serving", [int(gid), bool(serving)]:
                router.groups[gid].serving = serving
            case "table", [tuple(buckets), tuple(unreachable)]:
                router.set_table(table(buckets, unreachable))
            case _:
                raise AssertionError(kind)
    decision = route(router, bucket, now_s)
    servers = {
        gid
        for gid in (1, 2)
        if router.groups[gid].serving
        and router.groups[gid].ownership.states[bucket] in (State.OWNED, State.EXPORTING)
    }
    assert isinstance(decision, Serve) == bool(servers)
    match decision:
        case Serve(gid):
            assert gid in servers
        case Moved(reply):
            error, slot, address = bytes(reply).split()
            target = int(address.partition(b":")[0].rpartition(b".")[2])
            assert (error, int(slot)) == (b"MOVED", bucket)
            assert target != ME
            assert target not in down
            assert router.table.nodes[target].client == address.decode()
            newest = [lead for lead in router.leads.values() if lead.node_id == target]
            assert any(now_s - lead.heard_s <= limits.LEAD_STALE_S for lead in newest)
        case Hold(reply):
            frozen = any(
                router.groups[gid].ownership.states[bucket] == State.FROZEN for gid in (1, 2)
            )
            assert reply is CLUSTER_DOWN or (frozen and reply is TRY_AGAIN)
        case Refuse(reply):
            assert reply is NOT_SERVED
            assert router.table.owner(bucket) == 0
