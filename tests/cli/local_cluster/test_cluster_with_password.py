"""`eraft cluster start` for a cluster that has a password."""

from pathlib import Path

import pytest

from eraft.tools.certificates import ca
from eraft.tools.cluster_client import admin
from tests.cli.local import SEGMENT_SIZE_BYTES, Local

pytestmark = pytest.mark.ci


@pytest.mark.system
@pytest.mark.parametrize("refusing_port", ["admin", "client"])
def test_a_start_ends_once_the_nodes_refuse_its_login(tmp_path: Path, refusing_port: str) -> None:
    flags = ["--nodes", 1, "--groups", 1, "--segment-size-bytes", SEGMENT_SIZE_BYTES]
    if refusing_port == "client":  # the admin port accepts the certificate of the nodes
        ca.make(tmp_path, "shop").issue("local", ["127.0.0.1"], 30)
        flags += ["--tls-only", "--tls-ca", tmp_path / "ca.crt"]
        flags += ["--tls-cert", tmp_path / "local.crt", "--tls-key", tmp_path / "local.key"]
    password = tmp_path / "password"
    password.touch(0o600)
    local = Local(tmp_path / "cluster")
    try:
        assert local.start(*flags).returncode == 0
        with admin.Connection(local.node("n1")["client"]) as connection:
            connection.call("ACL", "SETUSER", "default", ">secret")

        password.write_text("wrong")
        result = local.start("--password-file", password)
        assert result.returncode == 1
        assert "the nodes refuse the login (WRONGPASS)" in result.stderr
        assert local.node("n1")["state"] == "running"

        assert local.cluster("stop").returncode == 0
        result = local.start()
        assert result.returncode == 1
        assert "the nodes refuse the login (NOAUTH)" in result.stderr
        assert local.node("n1")["state"] == "stopped"

        password.write_text("secret")
        assert local.start("--password-file", password).returncode == 0
    finally:
        local.end()
