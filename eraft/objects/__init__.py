"""Replicated objects: classes whose methods run on every member of a cluster.

`docs/library/README.md` begins with the shortest program. A call of a method passes these modules:

    replicated.py    marks the methods of a class, and turns a call into a request
    bridge.py        brings the request from any thread into the member's event loop
    client.py        sends it as a write or as a read, and repeats a call that waits
    session.py       batches the writes, and repeats a batch until its outcome is known
    machine.py       applies each batch once, on every member
    transaction.py   runs one method on a buffer; `state.py` is the mapping that it sees

`entries.py`, `outcomes.py`, `encoding.py` and `keys.py` have the formats. `member.py` puts all of
this on a `Host`, and `types/` has the ready-made classes.
"""

from eraft.objects.member import Member
from eraft.objects.replicated import BoundMethod, Replicated, read, write
from eraft.objects.state import State
from eraft.objects.types.counter import Counter
from eraft.objects.types.dict import Dict
from eraft.objects.types.lock import Hold, Lock, LockLost
from eraft.objects.types.queue import Queue, Receipt

__all__ = [
    "BoundMethod",
    "Counter",
    "Dict",
    "Hold",
    "Lock",
    "LockLost",
    "Member",
    "Queue",
    "Receipt",
    "Replicated",
    "State",
    "read",
    "write",
]
