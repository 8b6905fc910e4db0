"""Logins with a password file that Windows has saved."""

from pathlib import Path

import pytest

from tests.cli.local import eraft
from tests.cluster.nodes import Cluster

pytestmark = pytest.mark.ci


SAVED = "a long password\r\n".encode("utf-8-sig")


def test_a_byte_order_mark_is_no_part_of_the_password(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_bytes(SAVED)
    file.chmod(0o600)
    words = ("--user", "ops", "--password-file", file, "meta", "query")
    words += ("--node", cluster.node("n1")["admin"])
    with cluster.client(decode_responses=False) as client:
        node = client.get_random_node()
        for password, status in ((b"a long password", 0), (SAVED.strip(), 1)):
            rules = ("reset", "on", b">" + password, "+@all", "~*")
            client.execute_command("ACL", "SETUSER", "ops", *rules, target_nodes=node)
            result = eraft(*words)
            assert result.returncode == status, result.stderr
        client.execute_command("ACL", "DELUSER", "ops", target_nodes=node)
