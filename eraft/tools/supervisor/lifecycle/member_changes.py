"""Membership changes of a running cluster, with quorum checks and progress output.

The groups' leaders do the work: this module sends META commands, and waits. After a failure
each method can be called again, and resumes from the present state. The exception is `join`, which
makes a further group if the first call has taken effect.

The config table has the `replicas` that a group should have. Those in `joining` are not voters yet,
and those in `leaving` may still be members. To *drain* a machine is to move all replicas off it,
which shrinks a group if no other machine has room. A node that was *formatted again* has lost its
data directory, and its peers refuse it.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from typing import Any

from eraft.diagnosis.advice import name_of
from eraft.errors import EraftError
from eraft.metaserver.drains import replenishments
from eraft.tools.cluster_client import config_table, records, status_report
from eraft.tools.cluster_client.config_table import Table
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import processes

Say = Callable[[str], None]
"""Prints a line of progress."""

Target = Callable[[dict[int, list[int]], int], int | None]
"""Returns the node to which a replica moves, None if the group shrinks.

The arguments are the nodes of all groups, as they will be after the moves so far, and the gid.
"""

LEADER_S = 10.0
"""How long to wait for a leader before a change is refused."""

DELETION_S = 10.0
"""How long to wait for a drained node to delete a replica that has left its group."""

NEW_NODE = 0
"""The id that stands for a node that does not exist yet. It is only for checks and plans."""


class Members:
    """Access to a cluster through the admin addresses of its nodes, any of which can answer."""

    def __init__(self, addresses: dict[int, str], say: Say, timeout_s: float) -> None:
        """`addresses` has the admin address of each node id; silent nodes are skipped."""
        self.nodes = Nodes(addresses)
        self.say = say
        self._timeout_s = timeout_s
        self._deadline_s = time.monotonic() + timeout_s

    def ask(self, *words: str | int) -> Any:
        """Send a META command to the first node that answers; Refused if the answer is an error."""
        return self.nodes.ask("META", *words)

    def table(self) -> Table:
        """Return the newest config table."""
        try:
            found: Table = self.ask("QUERY")
        except EraftError as error:
            raise CommandFailed(
                f"the config table cannot be read: {error}; a change needs a majority of the"
                " metaserver's nodes: start them"
            ) from error
        return found

    def placement(self) -> dict[int, list[int]]:
        """Return the nodes of each group, the metaserver included."""
        return config_table.placement(self.table())

    def wait(self, condition: Callable[[], str]) -> None:
        """Wait until `condition` returns "", and print each new problem that it returns."""
        if found := self._wait(condition, self._deadline_s, self.say):
            raise CommandFailed(
                f"gave up waiting after {self._timeout_s:g} s: {found}; the change continues in"
                " the background, and `eraft status` shows its progress"
            )

    def _wait(self, condition: Callable[[], str], until_s: float, say: Say) -> str:
        """Return the problem that remains at the deadline. Errors are retried like problems."""

        def problem() -> str:
            try:
                return condition()
            except EraftError as error:
                return str(error)

        return processes.wait_while(problem, until_s, say)

    def wait_registered(self, node_id: int) -> None:
        """Wait until the metaserver knows a node."""

        def missing() -> str:
            unknown = config_table.unregistered(self.table(), [node_id])
            return f"node {node_id} has not registered yet" if unknown else ""

        self.wait(missing)

    def serving(self) -> set[int]:
        """Return the nodes that answer, are not quarantined and were not formatted again."""
        answers = status_report.ask_all(self.nodes.addresses)
        status_report.refuse_formatted_again(answers, self.table())
        return {
            node_id
            for node_id, answer in answers.items()
            if not ("error" in answer or answer["quarantined"] or answer.get("formatted_again"))
        }

    def usable(self) -> dict[int, str]:
        """Return the machine of each node that may get replicas: it serves, and is not drained.

        A node without a machine counts as a machine of its own.
        """
        serving = self.serving()
        table = self.table()
        drained = config_table.drained(table)
        return {
            node_id: machine or str(node_id)
            for node_id, machine in config_table.machines(table).items()
            if node_id in serving and machine not in drained
        }

    # Checks

    def wait_led(self, gid: int) -> status_report.Status:
        """Wait until a group has a leader, and return its status."""
        led: list[status_report.Status] = []

        def leaderless() -> str:
            report = status_report.gather(self.nodes.addresses)
            group = next((it for it in report["groups"] if it["gid"] == gid), None)
            if group is not None and status_report.leader_of(group) is not None:
                led.append(group)
                return ""
            return f"{name_of(gid)} has no leader{status_report.silent_nodes(report)}"

        until_s = time.monotonic() + min(LEADER_S, self._timeout_s)
        problem = self._wait(leaderless, until_s, lambda it: self.say(f"waiting: {it}"))
        if problem:
            raise CommandFailed(
                f"{problem}; a change needs a majority of its replicas: `eraft status` says what to"
                " do"
            )
        return led[0]

    def check(self, gid: int, add: int | None, remove: int | None = None) -> None:
        """Refuse a change that the group cannot commit, or after which it would have no quorum.

        The change adds a replica on node `add`, and removes the replica on node `remove`.
        """
        group = self.table()["groups"].get(str(gid))
        if group is None:
            raise CommandFailed(f"there is no group {gid}")
        replicas = {it["node_id"]: it["replica_id"] for it in group["replicas"]}
        if add in replicas:
            raise CommandFailed(f"node {add} already has a replica of group {gid}")
        is_changing = group["joining"] or group["leaving"]
        # During a change, only a replica that is still joining may be given up.
        if is_changing and remove in replicas and replicas[remove] not in group["joining"]:
            raise CommandFailed(
                f"the members of group {gid} are already changing; see `eraft status`"
            )
        found = self.wait_led(gid)
        sound = {it["node_id"] for it in found["replicas"] if not it.get("quarantined")}
        # `unreached` has the nodes that run, and only cannot be reached from here. Node `add`
        # is taken to be sound without a check: it may not even exist yet (`NEW_NODE`).
        sound |= {*found["unreached"], add}
        after = {node_id for node_id in (*replicas, add) if node_id not in (remove, None)}
        alive = after & sound
        if not after:
            raise CommandFailed(f"node {remove} has the only replica of group {gid}")
        if 2 * len(alive) <= len(after):
            raise CommandFailed(
                f"group {gid} would lose its quorum: it would be on the nodes {_list(after)}, and"
                f" node {_list(after - alive)} does not serve: see `eraft status`"
            )

    # Changes

    def plan_move(self, remove: int, target: Target) -> list[tuple[int, int | None]]:
        """Return where each replica of node `remove` moves, by group; refuse impossible moves."""
        plan = moved_away(self.placement(), remove, target)
        for gid, add in plan:
            self.check(gid, add, remove)
        return plan

    def move(self, remove: int, target: Target) -> None:
        """Move all replicas away from node `remove`."""
        for gid, add in self.plan_move(remove, target):
            self.change(gid, add, remove)
        self.wait_completed()

    def change(self, gid: int, add: int | None, remove: int | None) -> None:
        """Begin to add a replica on node `add`, and to remove that on node `remove`."""
        self.ask("REPLICAS", gid, "ADD", *filter(None, [add]), "REMOVE", *filter(None, [remove]))
        if remove is None:
            self.say(f"group {gid}: adding a replica on node {add}")
        else:
            to = "is being removed" if add is None else f"is moving to node {add}"
            self.say(f"group {gid}: the replica on node {remove} {to}")

    def join(self, nodes: list[int]) -> int:
        """Make a group without buckets on some nodes, and return its number."""
        gid = config_table.next_group(self.table())
        self.ask("JOIN", gid, *nodes)
        return gid

    def add(self, gid: int, node_id: int) -> None:
        """Give a group a replica on a node, unless the node already has one."""
        if node_id not in self.placement()[gid]:
            self.check(gid, node_id)
            self.ask("REPLICAS", gid, "ADD", node_id)
        self.wait_completed()

    def replenish(self) -> None:
        """Give the groups back the replicas that drains have cost, as far as there is room."""
        while config_table.lacking_groups(table := self.table()):
            found = replenishments(records.read_table(table), self.serving())
            if not found:
                return
            for request in found:
                # The metaserver's leader replenishes groups too. If it was faster, nobody joins.
                if "joining" in self.ask("REPLENISH", request.gid, *request.nodes):
                    self.say(
                        f"group {request.gid}: adding a replica on node {_list(request.nodes)}"
                    )
            self.wait_completed()

    def wait_for_earlier_changes(self, sound: Collection[int]) -> None:
        """Wait for the changes under way, if replicas are joining and all are on `sound` nodes.

        Otherwise return at once: a replica on another node may never finish joining.
        """
        joining = {
            replica["node_id"]
            for group in self.table()["groups"].values()
            for replica in group["replicas"]
            if replica["replica_id"] in group["joining"]
        }
        if joining and joining <= {*sound}:
            self.wait_completed()

    def wait_completed(self) -> None:
        """Wait until every group has the members that the config table wants."""

        def under_way() -> str:
            for gid, group in self.table()["groups"].items():
                if group["joining"] or group["leaving"]:
                    return self._progress(int(gid), group)
            return ""

        self.wait(under_way)

    def wait_deleted(self, node_ids: list[int]) -> str:
        """Wait until drained nodes have deleted their replicas, and return what is still undone."""

        def kept() -> str:
            late = {it for it, answer in self.statuses(node_ids).items() if answer.get("groups")}
            return f"node {_list(late)} has not deleted its old replicas yet" if late else ""

        until_s = min(time.monotonic() + DELETION_S, self._deadline_s)
        undone = self._wait(kept, until_s, self.say)
        silent = {it for it, answer in self.statuses(node_ids).items() if "error" in answer}
        if silent and not undone:
            return f"node {_list(silent)} does not answer, and keeps any replicas until it is back"
        return undone

    def statuses(self, node_ids: list[int]) -> dict[int, status_report.Status]:
        """Return the STATUS of these nodes, with an "error" for each one that does not answer."""
        return status_report.ask_all({it: self.nodes.addresses.get(it, "") for it in node_ids})

    def _progress(self, gid: int, group: Table) -> str:
        report = status_report.gather(self.nodes.addresses)
        for row in report["groups"]:
            is_led = row["gid"] == gid and row["leader"] is not None
            if is_led and (lines := status_report.changes_of(row, report["mode"])):
                return lines[-1]
        joining = _list(set(group["joining"]))
        leaving = _list({it["replica_id"] for it in group["leaving"]})
        parts = [f"replica {joining} is joining"] if joining else []
        parts += [f"replica {leaving} is leaving"] if leaving else []
        return f"group {gid}: {', '.join(parts)}"

    def forget(self, node_id: int) -> None:
        """Remove a node from the config table, if it is still there."""
        # A removed node no longer reaches the metaserver. So stop asking it, unless there is no
        # other node to ask.
        if len(self.nodes.addresses) > 1:
            self.nodes.addresses.pop(node_id, None)
        if str(node_id) in self.table()["nodes"]:
            self.ask("FORGET", node_id)
            self.say(f"node {node_id} was removed from the config table; its id is never reused")


def moved_away(
    placement: dict[int, list[int]], remove: int, target: Target
) -> list[tuple[int, int | None]]:
    """Move the replicas of node `remove` in `placement`; return each group with its new node."""
    plan = []
    for gid in [gid for gid, nodes in sorted(placement.items()) if remove in nodes]:
        add = target(placement, gid)
        placement[gid] = [it for it in (*placement[gid], add) if it not in (remove, None)]
        if not placement[gid]:
            raise CommandFailed(f"node {remove} has the only replica of group {gid}")
        plan.append((gid, add))
    return plan


def _list(ids: Collection[Any]) -> str:
    return " ".join(map(str, sorted(ids)))
