"""The file descriptors that a node reserves for itself, however many clients it has."""

import resource
import subprocess
import sys

import pytest

from eraft import limits
from eraft.net.process import descriptors
from eraft.node.options import NodeOptions


def test_a_node_has_files_for_as_many_others_as_a_config_table_has() -> None:
    others = limits.TABLE_NODES - 1
    dialled = accepted = 2 * others
    everybody = dialled + accepted + limits.UNKNOWN_PEERS + limits.ADMIN_CONNECTIONS
    assert everybody + limits.DATABASE_FILES <= limits.RESERVED_FILES


def test_clients_leave_files_for_all_segments_of_a_long_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (4000, 4000))
    usual = NodeOptions("")
    long = NodeOptions("", log_retention_bytes=2000 * usual.segment_size_bytes)
    found = descriptors.client_connections(usual) - descriptors.client_connections(long)
    assert found == 2000 - usual.log_retention_bytes // usual.segment_size_bytes


@pytest.mark.slow
def test_the_limit_is_raised_to_the_hard_one_even_if_a_node_needs_less() -> None:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    program = f"""
import resource
from eraft.net.process import descriptors
from eraft.node.options import NodeOptions
resource.setrlimit(resource.RLIMIT_NOFILE, (256, {hard}))
descriptors.raise_limit(NodeOptions("", connections=1))
assert resource.getrlimit(resource.RLIMIT_NOFILE) == ({hard}, {hard})
"""
    subprocess.run([sys.executable, "-c", program], check=True)
