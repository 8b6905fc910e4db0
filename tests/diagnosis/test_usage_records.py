"""The records in which nodes tell each other their usage."""

import pytest

from eraft import schema
from eraft.diagnosis.usage_records import USAGE, Disk, Queue, Usage
from eraft.shardkv.types.value_types import QUEUE_TYPES


@pytest.mark.parametrize("name", [it.name.decode() for it in QUEUE_TYPES.values()])
def test_a_queue_of_each_type_can_be_told(name: str) -> None:
    usage = Usage((Queue(0, "q", name, 1, 0, 0, None),), False, (), Disk(0, 0, None))
    assert USAGE.read_array(schema.document(schema.dumps(usage), "usage"), "usage") == usage
