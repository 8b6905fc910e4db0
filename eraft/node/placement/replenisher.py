"""Replenishment: giving groups back the replicas that they lost when a machine was drained.

If no other machine has room when an operator drains one, a group continues with fewer replicas, and
the config table records how many it wants. The node of the metaserver's leader watches for nodes
that can take the missing replicas, and then asks the metaserver to add them. `metaserver/drains.py`
chooses the nodes, and `ReplicaEvents` calls `tick`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from math import inf
from typing import Any

from eraft import limits
from eraft.diagnosis.advice import listed, name_of
from eraft.metaserver.drains import replenishments
from eraft.metaserver.operations import Replenish
from eraft.metaserver.table import ConfigTable
from eraft.node.peers.known import Peers
from eraft.node.routing.availability import Availability
from eraft.node.table.meta_client import MetaClient
from eraft.node.turn import Turn

logger = logging.getLogger("eraft.table")

LOOK_S = 1.0
"""The interval at which the health of the nodes is checked."""


class Replenisher:
    """Asks for the missing replicas once their nodes have been sound for a while.

    A node is *sound* if it is up, and has neither a full disk nor a quarantine. The wait has two
    reasons. A machine that comes and goes would leave a group with a membership change that cannot
    end. And an operator who has just added a machine usually balances the cluster anyway.
    """

    def __init__(
        self,
        turn: Turn,
        peers: Peers,
        availability: Availability,
        meta: MetaClient,
        is_unfit: Callable[[], bool],
    ) -> None:
        """`is_unfit` returns whether this node has a full disk or a quarantine."""
        self._turn = turn
        self._peers = peers
        self._availability = availability
        self._meta = meta
        self._is_unfit = is_unfit
        self._sound_since_s: dict[int, float] = {}
        """By node: since when it has been sound at each look."""
        self._looked_s = -inf

    def on_lead_changed(self) -> None:
        """Called when this node begins or ends to lead the metaserver. Only a leader watches."""
        self._sound_since_s.clear()

    def tick(self, table: ConfigTable) -> None:
        """Called with the newest table while this node leads the metaserver."""
        now_s = self._turn.now_s
        if now_s < self._looked_s + LOOK_S:
            return
        self._looked_s = now_s
        if not any(group.wanted_replicas for group in table.groups.values()):
            self._sound_since_s.clear()
            return
        self._sound_since_s = {
            it: self._sound_since_s.get(it, now_s) for it in table.nodes if self._is_sound(it)
        }
        steady = {
            node_id
            for node_id, since_s in self._sound_since_s.items()
            if now_s - since_s >= limits.REPLENISH_AFTER_S
        }
        for request in replenishments(table, steady):
            self._ask(request)

    def _is_sound(self, node_id: int) -> bool:
        peer = self._peers.get(node_id)
        # This node itself is no peer.
        is_unfit = self._is_unfit() if peer is None else peer.full or peer.quarantined
        return self._availability.is_up(node_id) and not is_unfit

    def _ask(self, request: Replenish) -> None:
        def on_answer(answer: dict[str, Any]) -> None:
            if "joining" in answer.get("ok", ()):
                where = listed("node", request.nodes)
                logger.info("%s gets back replicas that it lacked: %s", name_of(request.gid), where)

        self._meta.request(request, on_answer)
