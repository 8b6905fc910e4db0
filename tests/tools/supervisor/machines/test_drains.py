"""The cluster remembers a drain, and the operator is told what it costs."""

import io
import sys

import pytest

from eraft import features
from eraft.cli.machines.machine_command import run_balance, run_drain, run_remove, run_replace
from eraft.metaserver.operations import Replicas
from eraft.tools.failures import CommandFailed
from tests.tools.supervisor.machines.fake_cluster import Cluster

pytestmark = pytest.mark.slow

RESTORES = "eraft restores the number once a machine that is not drained has room\n"
SINGLE = (
    "warning: this leaves a single copy of the metaserver and groups 1, 2 and 3, on m1."
    " If that disk is lost, the data is lost.\n"
)


class Terminal(io.StringIO):
    def isatty(self):
        return True


def at_terminal(monkeypatch, answer):
    monkeypatch.setattr(sys, "stdin", Terminal(answer))
    monkeypatch.setattr(sys, "stdout", Terminal())
    monkeypatch.setattr(sys, "stderr", Terminal())


def machines(count, nodes=1, **options):
    return Cluster({f"m{number}": nodes for number in range(1, count + 1)}, **options)


def places(cluster, gid=1):
    return sorted(cluster.now.nodes[it].machine for it in cluster.now.groups[gid].node_ids)


@pytest.fixture
def two(run, capsys):
    """Three machines, of which m3 is drained and off."""
    cluster = machines(3)
    run(cluster, run_drain, "m3")
    cluster.down = {3}
    capsys.readouterr()
    return cluster


def test_a_drain_that_lowers_the_number_of_replicas_says_so(run, capsys):
    run(machines(3), run_drain, "m3")
    fewer = "the metaserver and groups 1, 2 and 3 have 2 replicas instead of 3\n"
    assert capsys.readouterr() == (f"{fewer}{RESTORES}m3 has no replicas\n", "")


def test_a_drain_puts_no_second_replica_on_a_machine(run):
    cluster = machines(3, nodes=2)
    run(cluster, run_drain, "m3")
    assert places(cluster) == ["m1", "m2"]


@pytest.mark.parametrize("operation", [run_drain, run_remove])
def test_a_script_is_warned_of_a_single_copy(run, two, capsys, operation):
    run(two, operation, "m2")
    out, err = capsys.readouterr()
    assert (err, places(two)) == (SINGLE, ["m1"])
    assert "have 1 replica instead of 3" in out
    assert "balance" not in out


def test_a_repeated_drain_warns_again(run, two, capsys):
    run(two, run_drain, "m2")
    capsys.readouterr()
    run(two, run_drain, "m2")
    assert capsys.readouterr().err == SINGLE


@pytest.mark.parametrize("answer", ["", "\n", "no\n"])
def test_a_refusal_at_a_terminal_changes_nothing(run, two, monkeypatch, answer):
    at_terminal(monkeypatch, answer)
    before = two.now
    with pytest.raises(CommandFailed, match="m2 keeps its replicas"):
        run(two, run_drain, "m2")
    assert two.now is before


@pytest.mark.parametrize(("answer", "yes"), [("Y\n", False), ("", True)])
def test_an_operator_can_accept_a_single_copy(run, two, monkeypatch, answer, yes):
    at_terminal(monkeypatch, answer)
    run(two, run_drain, "m2", yes=yes)
    assert places(two) == ["m1"]


def test_another_drain_does_not_use_a_drained_machine_that_is_up(run, two, capsys):
    two.down.clear()
    run(two, run_drain, "m2")
    assert places(two) == ["m1"]
    assert "to use the drained machine m3 too, first run: eraft" in capsys.readouterr().err


def test_a_refused_drain_is_not_recorded(run):
    cluster = machines(3)
    cluster.down = {3}
    with pytest.raises(CommandFailed, match="would lose its quorum"):
        run(cluster, run_drain, "m2")
    assert cluster.now.drained == ()


def test_the_last_machine_cannot_be_drained(run, two):
    run(two, run_drain, "m2")
    with pytest.raises(CommandFailed, match="only replica"):
        run(two, run_drain, "m1")
    assert two.now.drained == ("m2", "m3")


def test_balance_says_that_it_ends_a_drain(run, two):
    said = []
    two.down.clear()
    two.say = said.append
    run(two, run_balance)
    assert "m3 was drained, and now gets replicas again" in said
    assert (two.now.drained, places(two)) == ((), ["m1", "m2", "m3"])


def test_balance_leaves_a_machine_drained_while_it_is_off(run, two, capsys):
    run(two, run_balance)
    out = capsys.readouterr().out
    assert "m3 stays drained, as it does not serve" in out
    assert "2 replicas instead of 3" in out
    assert two.now.drained == ("m3",)


def test_balance_restores_a_number_that_the_operator_has_chosen(run):
    cluster = machines(5)
    cluster.ask("REPLICAS", 1, "ADD", 4, 5)
    run(cluster, run_drain, "m2")
    assert len(places(cluster)) == 4
    run(cluster, run_balance)
    assert len(places(cluster)) == 5


def test_a_drain_restores_the_replicas_for_which_there_is_room_now(run, two, capsys):
    two.start("m4", 1)
    two.start("m5", 1)
    run(two, run_drain, "m2")
    assert places(two) == ["m1", "m4", "m5"]
    assert capsys.readouterr() == ("m2 has no replicas\n", "")


def test_a_replaced_machine_stays_drained(run, two, capsys):
    run(two, run_replace, "m3")
    assert (two.now.drained, places(two)) == (("m3",), ["m1", "m2"])
    assert "m3 stays drained" in capsys.readouterr().out


def test_a_replacement_goes_on_with_an_interrupted_drain(run):
    cluster = machines(4)
    cluster.ask("DRAIN", "m3")
    cluster.down = {3}
    run(cluster, run_replace, "m3")
    assert places(cluster) == ["m1", "m2", "m4"]


def test_a_new_machine_with_the_name_of_a_removed_one_is_not_drained(run, two):
    run(two, run_remove, "m3")
    two.start("m3", 1)
    assert two.now.drained == ()


def test_a_silent_node_is_not_said_to_have_no_replicas(run, capsys):
    cluster = machines(4)
    cluster.down = {2}
    run(cluster, run_drain, "m2")
    assert capsys.readouterr().out == (
        "no group needs m2 any more, but node 2 does not answer, and keeps any replicas until it"
        " is back: see `eraft status`\n"
    )


def test_a_drain_during_an_upgrade_warns_but_is_not_recorded(run, capsys):
    cluster = machines(3, protocol=features.DRAINS - 1)
    run(cluster, run_drain, "m3")
    cluster.down = {3}
    run(cluster, run_drain, "m2")
    out, err = capsys.readouterr()
    assert err == SINGLE
    assert "before `eraft upgrade finish`, eraft does not restore the number" in out
    assert b"drained" not in cluster.now.to_json()
    assert b"wanted_replicas" not in cluster.now.to_json()


def test_no_question_is_asked_where_nobody_would_see_it(run, two, monkeypatch):
    at_terminal(monkeypatch, "no\n")
    monkeypatch.setattr(sys, "stderr", io.StringIO())
    run(two, run_drain, "m2")
    assert places(two) == ["m1"]


def test_a_node_that_is_down_still_occupies_its_machine(run):
    cluster = machines(4, nodes=2)
    cluster.down = {1}
    run(cluster, run_drain, "m3")
    run(cluster, run_balance)
    assert all(len({*places(cluster, gid)}) == 3 for gid in cluster.now.groups if gid)


def meanwhile(cluster, moment, *command):
    """Let another operator send a command, just after the first one that begins with `moment`."""

    def ask(*words):
        reply = Cluster.ask(cluster, *words)
        if words[0] == moment:
            del cluster.ask
            cluster.ask(*command)
        return reply

    cluster.ask = ask


def test_a_drain_avoids_a_machine_that_is_drained_meanwhile(run):
    cluster = machines(5, nodes=2)
    meanwhile(cluster, "DRAIN", "DRAIN", "m5")
    before = [gid for gid in cluster.now.groups if "m5" in places(cluster, gid)]
    run(cluster, run_drain, "m4")
    assert [gid for gid in cluster.now.groups if "m5" in places(cluster, gid)] == before


def test_of_two_drains_at_once_one_warns_of_the_single_copy(run, capsys):
    cluster = machines(3)
    meanwhile(cluster, "DRAIN", "DRAIN", "m3")
    run(cluster, run_drain, "m2")
    assert capsys.readouterr().err.startswith(SINGLE)


def test_a_drain_fails_if_another_command_undoes_it(run):
    cluster = machines(4)
    cluster._check = lambda change: None
    meanwhile(cluster, "REPLICAS", "REPLICAS", 0, "ADD", 3)
    with pytest.raises(CommandFailed, match="has given m3 replicas again"):
        run(cluster, run_drain, "m3")


def test_a_cluster_that_was_made_smaller_does_not_miss_five_metaserver_replicas(run):
    cluster = machines(5)
    run(cluster, run_balance)
    run(cluster, run_remove, "m5")
    run(cluster, run_remove, "m4")
    assert (len(places(cluster, 0)), cluster.now.groups[0].wanted_replicas) == (3, 0)


def test_a_drain_does_not_wait_for_a_replica_that_cannot_join(run):
    cluster = machines(4)
    cluster.meta.request(Replicas(1, (4,), ()))
    cluster.down = {4}
    cluster._progress = lambda *_: pytest.fail("it waits for a node that is down")
    run(cluster, run_drain, "m4")
    assert places(cluster) == ["m1", "m2", "m3"]
