"""A node that the metaserver will never register ends, and one that serves already goes on."""

from dataclasses import replace

import pytest

from eraft.errors import ConfigError
from eraft.metaserver.operations import Register, encode
from tests.sim.opening import opened


@pytest.mark.parametrize(
    ("changes", "why", "ends"),
    [
        ({"store_id": "other"}, "a wiped node", True),
        ({"store_id": "other", "zone": "Zürich"}, "zone: only letters", True),
        ({"zone": "Zürich"}, "zone: only letters", False),
    ],
)
def test_a_final_refusal_ends_a_node_that_is_not_registered(
    changes: dict[str, str], why: str, ends: bool
) -> None:
    world, reasons = opened(), []
    catalog = world.nodes[world.others(world.leader(0))[0]].catalog
    catalog._address = replace(catalog._address, **changes)
    catalog._observers.on_shut_out = reasons.append
    world.until(lambda: catalog.refusal)
    assert why in catalog.refusal
    assert reasons == [catalog.refusal] * ends


def test_a_new_node_with_a_wrong_name_does_not_start() -> None:
    catalog = opened(nodes=1).nodes[1].catalog
    catalog._address = replace(catalog._address, machine="a b")
    catalog.check_address()
    catalog._address = replace(catalog._address, store_id="other")
    with pytest.raises(ConfigError, match="machine: only letters"):
        catalog.check_address()


def test_a_repeated_registration_gets_its_first_answer_after_the_removal() -> None:
    world, answers = opened(nodes=1), []
    address = replace(world.nodes[1].catalog._address, node_id=9, store_id="other")

    def register(request_id: str) -> dict:
        with world.acting(1) as node:
            node.request_meta(encode(request_id, Register(address), time_ms=1), answers.append)
        world.until(lambda: answers)
        return answers.pop()

    first = register("first")
    world.meta(1, "FORGET", "9")
    assert "ok" in first and register("first") == first
    assert register("second")["final"]
