"""The bootstrap protocol: one cluster, despite crashes, delays and lost disks."""

from dataclasses import replace
from random import Random

import orjson
import pytest

from eraft.tools.supervisor.machines.agreement import (
    REPORT,
    Bootstrap,
    BootstrapPlan,
    Join,
    Report,
    Step,
    Store,
    Wait,
    next_step,
)

LIST = {f"m{number}": f"10.0.0.{number}:6379" for number in (1, 2, 3)}


def told(report: Report) -> Report:
    """Return a report as another machine gets it."""
    return REPORT.read(orjson.loads(orjson.dumps(report, option=orjson.OPT_NON_STR_KEYS)), "report")


class Machine:
    """A machine with its disk, as the supervisor keeps it."""

    def __init__(self, name: str, machines: dict[str, str] = LIST) -> None:
        host = machines[name].partition(":")[0]
        self.machines = machines
        self.up = True
        self.names_mode = True
        self.report = Report(name, "shop", machines, (f"{host}:16379", f"{host}:16380"))

    def wipe(self) -> None:
        self.report = replace(self.report, plan=None, founded=False, known=())

    def step(self, others: list["Machine"], digits: str, *, anew: bool = False) -> Step:
        """Do one step, of which the machine may not survive the next one."""
        answers = {
            it.report.name: told(it.report) if it.up else "it is down"
            for it in others
            if it is not self
        }
        step = next_step(self.report, answers, digits, anew=anew, names_mode=self.names_mode)
        if isinstance(step, Store):
            self.report = replace(self.report, plan=step.plan, mode=step.plan.mode)
        elif isinstance(step, Bootstrap):
            self.report = replace(self.report, founded=True)
        return step


def found_all(machines: list[Machine]) -> str:
    for _ in range(5):
        for machine in machines:
            if not machine.report.founded:
                machine.step(machines, "0123")
    assert all(machine.report.founded for machine in machines)
    (cluster_id,) = {machine.report.plan.cluster_id for machine in machines if machine.report.plan}
    return cluster_id


@pytest.fixture
def machines() -> list[Machine]:
    return [Machine(name) for name in LIST]


def test_nobody_begins_before_everybody_is_there(machines: list[Machine]) -> None:
    first, _, late = machines
    late.up = False
    for machine in machines[:2]:
        assert machine.step(machines, "ab") == Wait("m3 does not answer: it is down")
    late.up = True
    assert found_all(machines) == "shop:0123"
    plan = first.report.plan
    assert plan is not None
    assert plan.node_ids == {"m1": (1, 2), "m2": (3, 4), "m3": (5, 6)}
    assert plan.metaserver == {1: "10.0.0.1:16379", 3: "10.0.0.2:16379", 5: "10.0.0.3:16379"}
    assert told(first.report) == first.report


def test_no_node_starts_while_a_machine_may_lack_the_plan(machines: list[Machine]) -> None:
    first, _, late = machines
    assert isinstance(first.step(machines, "ab"), Store)
    late.up = False
    assert first.step(machines, "ab") == Wait("m3 does not answer: it is down")


def test_two_of_three_that_come_back_empty_bootstrap_nothing(machines: list[Machine]) -> None:
    found_all(machines)
    one, two, three = machines
    one.wipe()
    two.wipe()
    for machine in (one, two):
        why = machine.step(machines, "other")
        assert isinstance(why, Wait)
        assert "its data_dir is empty: is that the right directory?" in why.why
        assert f"eraft machine replace {machine.report.name}" in why.why
    three.up = False
    assert one.step(machines, "other") == Wait("m3 does not answer: it is down")


def test_a_replaced_machine_joins_once_an_operator_says_so(machines: list[Machine]) -> None:
    found_all(machines)
    for machine in machines[1:]:
        machine.report = replace(machine.report, known=("m1", "m2", "m3"))
    machines[0].wipe()
    assert isinstance(machines[0].step(machines, ""), Wait)
    assert machines[0].step(machines, "", anew=True) == Join("m2")


def test_a_new_machine_joins_and_a_removed_one_may_come_again(machines: list[Machine]) -> None:
    found_all(machines)
    new = Machine("m4", {**LIST, "m4": "10.0.0.4:6379"})
    waits = new.step([*machines, new], "")
    assert waits == Wait("the nodes of m1 do not know the cluster's machines yet")
    machines[2].report = replace(machines[2].report, known=("m1", "m3"))
    assert new.step([*machines, new], "") == Join("m3")
    machines[1].wipe()  # it is in the plan, but was removed since
    assert machines[1].step(machines, "") == Join("m3")


@pytest.mark.parametrize(
    ("changes", "complaint"),
    [
        ({"name": "m9"}, "m2 is the address of a machine that calls itself m9"),
        ({"cluster": "test"}, "m2 belongs to cluster 'test', not 'shop'"),
        ({"machines": {"m2": "h:1"}}, "m2 has another list of machines: m2=h:1"),
        (
            {"plan": BootstrapPlan("shop:other", {"m2": (1,)}, {1: "h:1"})},
            "the machines are creating different clusters: shop:mine, shop:other",
        ),
    ],
)
def test_what_does_not_fit_is_named(
    machines: list[Machine], changes: dict[str, object], complaint: str
) -> None:
    one, two, _ = machines
    if "plan" in changes:
        one.report = replace(one.report, plan=BootstrapPlan("shop:mine", {"m1": (1,)}, {1: "h:1"}))
    two.report = replace(two.report, **changes)  # type: ignore[arg-type]
    answers = {"m2": two.report, "m3": machines[2].report}
    assert next_step(one.report, answers, "") == Wait(complaint)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(200))
def test_there_is_one_cluster_whatever_happens(seed: int) -> None:
    """Machines step in any order, go down, and lose their disks, but never all at once.

    Nodes that run can have acknowledged something once a majority of the metaserver ran. From then
    on no other cluster may come up.
    """
    random = Random(seed)
    machines = [Machine(name) for name in LIST]
    served = ""
    for number in range(60):
        machine = random.choice(machines)
        if random.random() < 0.15:
            machine.up = not machine.up
        elif random.random() < 0.05 and any(it.report.plan for it in machines if it is not machine):
            machine.wipe()
        elif machine.up and not machine.report.founded:
            machine.step(machines, str(number))
        running = [
            it.report.plan.cluster_id for it in machines if it.report.founded and it.report.plan
        ]
        if len(running) >= 2 and not served:
            served = running[0]
        assert all(cluster_id == served for cluster_id in running if served), (served, running)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(200))
def test_there_is_one_cluster_although_lists_change(seed: int) -> None:
    """All lists have the first two machines. Others are added, and removed again, at any time.

    Each machine bootstraps only a cluster that it is part of, and in the end all that are listed
    have one.
    """
    random = Random(seed)
    every = {**LIST, "m4": "10.0.0.4:6379"}
    names = list(every)
    machines = [Machine(name, every) for name in every]
    listed = dict.fromkeys(names, names[:2])

    def let_step(machine: Machine, digits: str) -> None:
        report = machine.report
        known = {*listed[report.name], report.name}
        machine.report = replace(report, machines={it: every[it] for it in names if it in known})
        step = machine.step([it for it in machines if it.report.name in known], digits)
        if isinstance(step, Bootstrap):
            assert machine.report.plan is not None
            assert report.name in machine.report.plan.node_ids
        if isinstance(step, Join):  # with nodes of its own, in the same cluster
            plan = next(it.report.plan for it in machines if it.report.name == step.by)
            assert plan is not None
            machine.report = replace(
                machine.report, plan=replace(plan, node_ids={report.name: (9,)}), founded=True
            )

    for number in range(80):
        machine = random.choice(machines)
        if random.random() < 0.15:
            listed[machine.report.name] = names[: random.randint(2, 4)]
        elif random.random() < 0.1:
            machine.up = not machine.up
        elif machine.up and not machine.report.founded:
            let_step(machine, str(number))
        check_one_cluster(machines)
    for machine in machines:
        machine.up = True
        listed[machine.report.name] = names
    for _ in range(5):
        for machine in machines:
            if machine.report.founded:
                machine.report = replace(machine.report, known=tuple(founders(machines)))
            else:
                let_step(machine, "last")
    assert all(machine.report.founded for machine in machines)
    check_one_cluster(machines)


def founders(machines: list[Machine]) -> set[str]:
    """Return the machines that have nodes in a cluster."""
    plans = [it.report.plan for it in machines if it.report.founded]
    return {name for plan in plans if plan for name in plan.node_ids}


def check_one_cluster(machines: list[Machine]) -> None:
    running = {it.report.plan.cluster_id for it in machines if it.report.founded and it.report.plan}
    assert len(running) <= 1


def test_the_first_metaserver_is_spread_over_the_zones() -> None:
    listed = {**LIST, "m4": "10.0.0.4:6379"}
    machines = [Machine(name, listed) for name in listed]
    for machine, zone in zip(machines, "aabc", strict=True):
        machine.report = replace(machine.report, zone=zone)
    found_all(machines)
    plan = machines[0].report.plan
    assert plan is not None
    assert [*plan.metaserver] == [1, 5, 7]


def test_machines_make_a_plan_only_if_they_agree_on_the_mode() -> None:
    machines = first, second, third = [Machine(name) for name in LIST]
    for machine in (first, second):
        machine.report = replace(machine.report, mode="standalone")
    assert "m3 has --mode cluster, not standalone" in first.step(machines, "1").why
    third.report = replace(third.report, mode="standalone")
    assert [it.step(machines, "1").plan.mode for it in machines] == ["standalone"] * 3


@pytest.mark.parametrize("planner_is_upgraded", [False, True])
def test_machines_that_name_no_mode_finish_a_plan_in_cluster_mode(
    machines: list[Machine], planner_is_upgraded: bool
) -> None:
    first, *others = machines
    assert first.step(machines, "1").plan.mode == "cluster"
    first.names_mode = not planner_is_upgraded
    for machine in others:
        machine.report = replace(machine.report, mode="standalone")
    assert "m1 has --mode cluster, not standalone" in others[0].step(machines, "1").why
    for machine in others:
        machine.names_mode = False
    assert found_all(machines) == "shop:1"
    assert {it.report.plan.mode for it in machines} == {"cluster"}
