"""The table that dispatches frames from other nodes."""

import pytest

from eraft._impl import frames as chosen
from eraft._pure.wire import frames
from eraft.errors import ProtocolError
from eraft.node.inbound import Inbound
from tests.sim.opening import opened

KINDS = {
    name: value
    for name, value in vars(frames).items()
    if type(value) is int and not name.endswith("_BYTES")
}


def test_every_frame_kind_after_the_handshake_has_its_own_number_and_a_handler() -> None:
    handlers = Inbound(opened(nodes=1).nodes[1])._handlers
    assert sorted([frames.HELLO, *handlers]) == sorted(KINDS.values())


def test_the_chosen_twin_has_every_frame_kind() -> None:
    assert {name: getattr(chosen, name) for name in KINDS} == KINDS


@pytest.mark.slow
@pytest.mark.parametrize("sender", [1, 99])
@pytest.mark.parametrize("kind", [0, max(KINDS.values()) + 1, 255])
def test_an_unknown_kind_is_refused_also_from_an_unregistered_node(sender: int, kind: int) -> None:
    inbound = Inbound(opened(nodes=1).nodes[1])
    with pytest.raises(ProtocolError, match=rf"^unknown frame kind {kind} \(frame of 25 bytes\)$"):
        inbound.take(sender, kind, bytes(24))
