"""A cluster's problems: unserved buckets, their causes, and the next steps."""

from __future__ import annotations

from dataclasses import replace

import pytest

from eraft.diagnosis import problems
from eraft.diagnosis.advice import NodeState
from eraft.diagnosis.faults import Code, Fault
from eraft.diagnosis.problems import GroupState, HangingMove, Level, Problem, Shown, State
from eraft.types import METASERVER_GID

AGAIN = "node 2 comes with another store: its directory was formatted again"
HEALTHY = State(
    1,
    {node_id: NodeState(f"m{node_id}") for node_id in (1, 2, 3)},
    {
        METASERVER_GID: GroupState((1, 2, 3)),
        1: GroupState((1, 2, 3), ranges=((0, 4095),)),
        2: GroupState((1, 2, 3), ranges=((4096, 16383),)),
    },
)


def without_leader(state: State, *gids: int, electing: bool = False) -> State:
    change = {it: state.groups[it]._replace(leader=False, electing=electing) for it in gids}
    return replace(state, groups={**state.groups, **change})


def down(state: State, *node_ids: int, refusal: str = "") -> State:
    change = {it: state.nodes[it]._replace(up=False, refusal=refusal) for it in node_ids}
    return replace(state, nodes={**state.nodes, **change})


def shown(state: State) -> list[Problem]:
    return [it for it in problems.find(state) if Shown.NOW in it.shown]


def told(state: State) -> str:
    """Return all that the console says about the state."""
    found = shown(state)
    lines = [f"{it.what} {it.why} {it.todo} {it.command}" for it in found]
    return "\n".join([problems.headline(state, found), *lines])


def test_a_healthy_cluster_has_no_problems() -> None:
    assert told(HEALTHY) == "Everything is served"


def test_a_group_without_majority_names_its_share_and_the_nodes_to_start() -> None:
    state = without_leader(down(HEALTHY, 2, 3), 1, METASERVER_GID)
    (found,) = (it for it in problems.find(state) if it.level is Level.UNSERVED)
    assert found.ranges == ((0, 4095),)
    text = told(state)
    assert text.startswith("25% of all keys are not served, as far as node 1 sees\nGroup 1 has")
    assert "those on node 2 on m2 and node 3 on m3 are unavailable." in text
    assert "Start node 2 on m2 and node 3 on m3 again." in text
    assert "The metaserver has no leader either" in text
    assert "eraft recover" not in text


def test_a_recovery_is_proposed_only_if_nodes_say_that_a_majority_is_lost() -> None:
    groups = (METASERVER_GID, 1, 2)
    one_lost = without_leader(down(down(HEALTHY, 3), 2, refusal=AGAIN), *groups)
    assert "eraft recover" not in told(one_lost)
    both_lost = without_leader(down(HEALTHY, 2, 3, refusal=AGAIN), *groups)
    assert "No key is served" in told(both_lost)
    assert "eraft recover all" in told(both_lost)


@pytest.mark.parametrize(
    ("why", "is_lost"),
    [("its state differs", True), ("bad message (until this node starts again)", False)],
)
def test_replicas_in_quarantine_count_as_lost_if_a_restart_does_not_help(
    why: str, is_lost: bool
) -> None:
    quarantined = {it: NodeState(f"m{it}", quarantined=((1, why),)) for it in (2, 3)}
    state = without_leader(replace(HEALTHY, nodes={**HEALTHY.nodes, **quarantined}), 1)
    assert ("eraft recover all" in told(state)) == is_lost
    assert ("Start node 2 on m2 and node 3 on m3 again" in told(state)) != is_lost


def test_a_warning_of_all_nodes_is_told_once() -> None:
    warning = "the cluster's CA expires in 3 days"
    nodes = {it: NodeState(f"m{it}", warnings=(warning,)) for it in (1, 2, 3)}
    state = replace(HEALTHY, nodes=nodes)
    assert [it.what for it in problems.find(state)] == [f"Nodes 1, 2 and 3: {warning}."]


def test_an_election_is_told_as_what_passes_by_itself() -> None:
    state = without_leader(HEALTHY, 1, electing=True)
    assert "An election is under way" in told(state)
    assert not problems.find(state)[0].todo
    state = without_leader(HEALTHY, 1)
    assert "has elected no leader" in told(state)
    group = state.groups[1]._replace(
        vote_rejection="node 2 refuses node 3: the other log lacks entries"
    )
    text = told(replace(state, groups={**state.groups, 1: group}))
    assert "has elected no leader. Node 2 refuses node 3: the other log lacks entries." in text


def test_the_headline_adds_up_what_has_different_causes() -> None:
    state = without_leader(without_leader(HEALTHY, 1), 2, electing=True)
    assert told(state).startswith("No key is served\n")


def test_a_dead_node_says_what_the_next_failure_would_stop() -> None:
    assert told(down(HEALTHY, 3)) == (
        "Everything is served\nNode 3 on m3 cannot be reached. One more failure could stop the"
        " metaserver and groups 1 and 2. Start it again. If it runs, check the network. "
    )
    refused = told(down(HEALTHY, 3, refusal="comes with a certificate of cluster 'x'"))
    assert "Give it a certificate of this cluster: eraft certs." in refused


def test_a_node_that_reaches_nobody_doubts_itself() -> None:
    state = without_leader(down(HEALTHY, 2, 3), METASERVER_GID, 1, 2)
    assert told(state).startswith("No key is served, as far as node 1 sees\n")
    assert "reaches no other node" in told(state)
    assert "Open the console of another node." in told(state)
    refused = told(down(state, 2, 3, refusal="may not accept this node's certificate"))
    assert "Give it a certificate of this cluster" in refused


def test_the_metaserver_is_not_called_group_0() -> None:
    state = replace(HEALTHY, nodes={**HEALTHY.nodes, 3: NodeState("m2")})
    assert "The metaserver and groups 1 and 2 have several replicas on machine m2" in told(state)


@pytest.mark.parametrize("machines", ["aaa", "aab", "abc", "ab"])
def test_a_single_replica_is_a_risk_once_there_are_three_nodes(machines: str) -> None:
    nodes = {node_id: NodeState(name) for node_id, name in enumerate(machines, 1)}
    state = State(1, nodes, {1: GroupState((1,), ranges=((0, 16383),))})
    assert ("Group 1 has a single replica" in told(state)) == (len(machines) == 3)


def test_the_event_of_a_stalled_disk_has_no_duration_of_its_own() -> None:
    node = NodeState(
        "m1", faults=(Fault("the disk has not answered for 0.5 s", Code.DISK_STALLED),)
    )
    (found,) = problems.find(replace(HEALTHY, nodes={**HEALTHY.nodes, 1: node}))
    assert found.past == "Node 1 on m1: the disk did not answer"


def test_a_full_disk_is_told_once_as_what_it_means_for_clients() -> None:
    why = "free disk space 1 MiB is below 256 MiB on node 1"
    state = replace(
        HEALTHY,
        nodes={**HEALTHY.nodes, 1: NodeState("m1", faults=(f"no writes are taken: {why}",))},
        groups={**HEALTHY.groups, 2: HEALTHY.groups[2]._replace(refuses=why)},
    )
    assert told(state) == (
        "75% of all keys can only be read\nGroup 2 refuses writes. Free disk space 1 MiB is below"
        " 256 MiB on node 1. Free disk space there; writes then resume automatically. "
    )
    assert [it.shown for it in problems.find(state) if it.node_ids] == [Shown.AFTERWARDS]


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"opened": False}, "The cluster is not open yet\nNo group serves clients yet."),
        ({"restoring": True}, "No key is served\nNo client is served while a backup is being"),
        ({"paused": True}, "Buckets are waiting to move, but moves are paused. "),
        ({"hanging": [HangingMove((0, 9), 1, 2, "group 2 is full")]}, "buckets 0-9 from group 1"),
        (
            {"hanging": [HangingMove(it, 1, 2, "no answer") for it in ((0, 4), (5, 9))]},
            "0-9 from group 1 to group 2 makes no progress. The leader of group 2 reports: no",
        ),
    ],
)
def test_other_states_that_need_somebody(change: dict[str, object], text: str) -> None:
    assert text in told(replace(HEALTHY, **change))  # type: ignore[arg-type]


def test_a_hundred_failures_fit_on_a_page() -> None:
    """Otherwise the cause would be lost in a list of what follows from it."""
    nodes = {it: NodeState(f"m{it}", up=it <= 50) for it in range(1, 101)}
    groups = {
        gid: GroupState((gid, gid % 100 + 1, (gid + 1) % 100 + 1), ranges=((gid, gid),))
        for gid in range(1, 101)
    }
    gone = [gid for gid, it in groups.items() if sum(nodes[at].up for at in it.voters) < 2]
    state = without_leader(State(1, nodes, groups), *gone)
    found = shown(state)
    assert len(found) == 1
    found += shown(State(1, nodes, {}))
    assert len(found) == 2
    assert all(len(f"{it.what}{it.why}{it.todo}") < 500 for it in found)


@pytest.mark.parametrize(("zones", "is_risk"), [("aabc", True), ("aabb", False)])
def test_the_console_shows_the_loss_of_a_zone_only_if_that_can_be_mended(
    zones: str, is_risk: bool
) -> None:
    nodes = {it: NodeState(f"m{it}", zone=zone) for it, zone in enumerate(zones, 1)}
    state = replace(HEALTHY, nodes=nodes)
    what = "The loss of zone a would stop the metaserver and groups 1 and 2."
    assert [it.what for it in problems.find(state)] == [what]
    assert bool(shown(state)) == is_risk


def drained(state: State, *node_ids: int) -> State:
    """Return the state after drains that have found no other machine."""
    nodes = {it: state.nodes[it]._replace(drained=True) for it in node_ids}
    voters = tuple(it for it in state.nodes if it not in node_ids)
    groups = {
        gid: it._replace(voters=voters, wanted_replicas=3) for gid, it in state.groups.items()
    }
    return replace(state, nodes={**state.nodes, **nodes}, groups=groups)


@pytest.mark.parametrize("node_ids", [(3,), (2, 3)])
@pytest.mark.parametrize("has_zones", [False, True])
def test_balance_is_advised_only_once_a_drained_machine_is_back(node_ids, has_zones) -> None:
    nodes = {it: NodeState(f"m{it}", zone=f"z{it}" * has_zones) for it in HEALTHY.nodes}
    state = drained(replace(HEALTHY, nodes=nodes), *node_ids)
    assert "eraft machine balance" in told(state)
    assert "balance" not in str(problems.find(down(state, *node_ids)))


def test_the_alarm_after_a_drain_is_that_of_two_replicas_and_not_that_of_a_silent_node() -> None:
    assert [(it.level, it.what) for it in shown(down(drained(HEALTHY, 3), 3))] == [
        (Level.RISK, "The metaserver and groups 1 and 2 have 2 replicas instead of 3."),
        (Level.NOTE, "Machine m3 is drained, and does not answer."),
    ]


def test_a_single_copy_after_removals_is_shown_but_no_alarm() -> None:
    state = replace(drained(HEALTHY, 2, 3), nodes={1: HEALTHY.nodes[1]})
    (found,) = shown(state)
    assert (found.level, found.why) == (
        Level.NOTE,
        "If that machine's disk is lost, the data is lost.",
    )


def test_no_alarm_advises_to_undo_a_drain_for_the_zones() -> None:
    nodes = {it: NodeState(f"m{it}", zone=f"z{it}") for it in HEALTHY.nodes}
    found = shown(drained(replace(HEALTHY, nodes=nodes), 3))
    assert [it.what for it in found if it.command] == ["Machine m3 is drained."]


def test_a_removed_node_reports_that_and_no_outage() -> None:
    refusal = Fault("refuses this one: 'node 1 was removed from the cluster'", Code.REMOVED)
    state = down(without_leader(HEALTHY, 0, 1, 2), 2, 3, refusal=refusal)
    headline, problem = told(state).splitlines()
    assert headline == "This node was removed from the cluster"
    assert "Stop it" in problem


def test_an_unfinished_drain_is_named_and_its_machine_is_still_missed() -> None:
    text = told(down(replace(drained(HEALTHY, 3), groups=HEALTHY.groups), 3))
    assert "Node 3 on m3 cannot be reached." in text
    assert "run that command again" in text


def test_shared_replicas_are_not_to_be_spread_to_a_machine_that_is_off() -> None:
    nodes = {**HEALTHY.nodes, 3: NodeState("m1"), 4: NodeState("m3", drained=True)}
    state = replace(HEALTHY, nodes=nodes)
    assert "Spread them eraft machine balance" in told(state)
    assert "balance" not in told(down(state, 4))


def test_a_node_knows_that_it_is_cut_off_though_a_drained_machine_is_off_anyway() -> None:
    state = replace(HEALTHY, nodes={**HEALTHY.nodes, 4: NodeState("m4", drained=True)})
    assert "reaches no other node" in told(down(without_leader(state, 0, 1, 2), 2, 3, 4))


def test_balance_is_not_advised_for_a_drained_machine_that_could_take_no_replica() -> None:
    state = replace(
        HEALTHY, nodes={**HEALTHY.nodes, 4: NodeState("m4", damaged=True, drained=True)}
    )
    assert "balance" not in told(state)


def test_a_removed_node_that_still_answers_is_no_room_for_replicas() -> None:
    nodes = {**HEALTHY.nodes, 2: NodeState("m2", up=False), 3: NodeState("m3", removed=True)}
    groups = {gid: it._replace(voters=(1,)) for gid, it in HEALTHY.groups.items()}
    text = told(replace(HEALTHY, nodes=nodes, groups=groups))
    assert "a single replica" in text and "balance" not in text
