"""Passwords that a cluster has from files of earlier versions."""

from pathlib import Path

import pytest

from tests.cli.local import eraft
from tests.cluster.nodes import Cluster

pytestmark = pytest.mark.ci


SAVED = "a long password\r\n".encode("utf-8-sig")


def test_a_file_lets_its_user_in_with_and_without_its_byte_order_mark(
    cluster: Cluster, tmp_path: Path
) -> None:
    """040397c bootstrapped clusters with the mark as a part of the password."""
    file = tmp_path / "password"
    file.write_bytes(SAVED)
    file.chmod(0o600)
    words = ("--user", "ops", "--password-file", file, "meta", "query")
    words += ("--node", cluster.node("n1")["admin"])
    with cluster.client(decode_responses=False) as client:
        node = client.get_random_node()
        for password in (SAVED.strip(), SAVED.strip().decode("utf-8-sig").encode()):
            rules = ("reset", "on", b">" + password, "+@all", "~*")
            client.execute_command("ACL", "SETUSER", "ops", *rules, target_nodes=node)
            result = eraft(*words)
            assert result.returncode == 0, result.stderr
        client.execute_command("ACL", "SETUSER", "ops", "resetpass", ">x", target_nodes=node)
        result = eraft(*words)
        assert result.returncode == 1
        assert "the byte order mark at its beginning is not part of the password" in result.stderr
        client.execute_command("ACL", "DELUSER", "ops", target_nodes=node)
