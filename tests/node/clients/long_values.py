"""A set and a list on which commands take several turns."""

import pytest

from eraft import limits
from tests.shardkv.types.trees import make_tiny
from tests.sim.conversation import Conversation, encoded

MEMBERS = [b"%d" % number for number in range(1000, 1300)]


def fill(client: Conversation, monkeypatch: pytest.MonkeyPatch) -> None:
    """Store MEMBERS in `{k}set` and `{k}list`, and give a turn time for few of them."""
    make_tiny(monkeypatch)
    client.ask(encoded(b"SADD", b"{k}set", *MEMBERS), encoded(b"RPUSH", b"{k}list", *MEMBERS))
    for name in ("APPLY_WORK_BYTES", "READ_WORK_BYTES"):
        monkeypatch.setattr(limits, name, 10 * limits.ELEMENT_WORK_BYTES)
