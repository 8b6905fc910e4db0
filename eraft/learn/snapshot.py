"""The snapshot of a node in a lesson."""

import json
from dataclasses import astuple, dataclass
from typing import Self

from eraft.raft import SnapshotOffer
from eraft.types import ConfState, Message


@dataclass(frozen=True)
class Snapshot:
    """The result of all entries up to `index`, which is of `term`."""

    conf: ConfState
    index: int = 0
    term: int = 0
    x: str = ""

    @property
    def metadata(self) -> bytes:
        """The whole snapshot, which is small enough to travel in the offer.

        A real cluster streams its snapshots separately.
        """
        return json.dumps([self.x, *astuple(self.conf)]).encode()

    @staticmethod
    def x_in(message: Message) -> str:
        """Return the value of x in an InstallSnapshot."""
        return str(json.loads(message.entries)[0])

    @classmethod
    def offered(cls, offer: SnapshotOffer) -> Self:
        """Return the snapshot in the offer of a leader."""
        x, voters, learners, outgoing, learners_next, auto_leave = json.loads(offer.metadata)
        conf = ConfState((*voters,), (*learners,), (*outgoing,), (*learners_next,), auto_leave)
        return cls(conf, offer.index, offer.log_term, x)
