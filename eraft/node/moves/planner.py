"""Planning of bucket moves, on the node of the metaserver's leader.

An operator's request changes only the *wanted* owners of buckets in the config table. `Planner`
asks `metaserver/planning.py` which moves bring the buckets closer to these owners, and has the
metaserver open them. `ReplicaEvents` calls it in each tick of the metaserver's leader.
"""

from __future__ import annotations

import logging
from typing import Any

from eraft.metaserver.operations import Plan
from eraft.metaserver.planning import next_moves
from eraft.metaserver.table import ConfigTable
from eraft.node.routing.router import Router
from eraft.node.table.meta_client import NO_METASERVER, TOO_MANY, MetaClient
from eraft.node.table.meta_replica import MetaReplica
from eraft.node.turn import Turn

logger = logging.getLogger("eraft.moves")

# After this time the next moves are planned, even if most of the previous ones are still open.
MOVES_PLAN_S = 0.2


class Planner:
    """Requests many moves at a time, whenever the table or the known leaders have changed.

    The time of a decision grows with the number of wanted buckets. So while moves are open, the
    next decision waits until half of them have ended, or for MOVES_PLAN_S.
    """

    def __init__(self, turn: Turn, router: Router, meta: MetaClient) -> None:
        self.waits = ""
        """Why buckets that are wanted elsewhere do not move, for operators."""
        self._turn = turn
        self._router = router
        self._meta = meta
        self._planned_for: tuple[int, frozenset[int], bool] | None = None
        """The inputs of the last decision: the table's version, the groups that had a leader, and
        whether moves were on hold. The same inputs need no new decision.
        """
        self._enough = 0
        """While more moves than this are open, the next decision waits until `_again_s`."""
        self._again_s = turn.now_s
        self._asking = 0
        """The number of requested moves that were not answered yet."""

    def tick(self, replica: MetaReplica) -> None:
        """Open the next moves if there are any; the replica leads the metaserver."""
        table = replica.state_machine.table(replica.rows)
        if not table.wanted:
            self._say("")
            return
        now_s = self._turn.now_s
        if self._asking or (len(table.moves) > self._enough and now_s < self._again_s):
            return
        reachable = frozenset(gid for gid in table.groups if self._router.leader(gid, now_s))
        # A running backup puts new moves on hold.
        held = table.held_until_ms > self._turn.wall_ms
        situation = (table.version, reachable, held)
        if situation != self._planned_for:
            self._planned_for = situation
            self._open_next(table, reachable, held)

    def _open_next(self, table: ConfigTable, reachable: frozenset[int], held: bool) -> None:
        found = next_moves(table, reachable, held=held)
        self._say(found.waits)
        self._enough = (len(table.moves) + len(found.plans)) // 2
        self._again_s = self._turn.now_s + MOVES_PLAN_S
        self._asking = len(found.plans)
        for plan in found.plans:
            self._open(plan)

    def _open(self, plan: Plan) -> None:
        def on_answer(answer: dict[str, Any]) -> None:
            self._asking -= 1
            if answer.get("error") in (NO_METASERVER, TOO_MANY):
                # The request may not have arrived, so decide again even if the inputs stay the
                # same.
                self._planned_for = None
            elif "error" in answer:  # something else changed the table at the same time
                logger.info("cannot move buckets %d-%d: %s", plan.start, plan.end, answer["error"])

        self._meta.request(plan, on_answer)

    def _say(self, waits: str) -> None:
        if waits != self.waits:
            self.waits = waits
            if waits:
                logger.info("bucket moves are waiting: %s", waits)
