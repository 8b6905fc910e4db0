"""The choice of the replica from which `eraft recover` recovers a group."""

from typing import Any

import pytest

from eraft.tools.failures import CommandFailed
from eraft.tools.recovery import choose_source, survivors


def replica(
    node_id: int, term: int, index: int, why: str | None = None, voters: int = 3
) -> dict[str, Any]:
    return {
        "node_id": node_id,
        "quarantined": why,
        "last_term": term,
        "last_index": index,
        "voters": [*range(voters)],
    }


def test_a_group_recovers_from_the_sound_replica_with_the_newest_term() -> None:
    replicas = [
        replica(1, 5, 99),
        replica(2, 7, 90),
        replica(3, 9, 99, "it differs"),
        replica(4, 9, 99, voters=0),
    ]
    left = survivors({"groups": [{"gid": 1, "replicas": replicas}], "nodes": []}, 1)
    assert choose_source(1, left, None) == 2
    for wanted in (1, 3, 4):
        with pytest.raises(CommandFailed):
            choose_source(1, left, wanted)
