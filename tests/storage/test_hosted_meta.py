"""A program's named values are apart from those of the node."""

import pytest

from eraft.storage.hosted_rows import ReplicaRows
from eraft.storage.replica_rows import MemoryStore
from eraft.storage.rows import RESERVED_NAMES


@pytest.mark.parametrize("name", RESERVED_NAMES)
def test_a_program_deletes_its_own_value_and_not_that_of_the_node(name):
    rows = ReplicaRows(MemoryStore(), 1)
    rows.set_applied(7, 1, 0)
    rows.set_meta(name, b"the program's")
    rows.delete_meta(name)
    assert (rows.meta(name), rows.applied()) == (None, (7, 1, 0))
