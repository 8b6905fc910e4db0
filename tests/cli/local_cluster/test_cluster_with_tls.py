"""`eraft cluster start` with a certificate."""

import os
from pathlib import Path

import pytest
from redis import Redis

from eraft.errors import ConfigError
from eraft.tools.certificates import ca
from eraft.tools.supervisor.local_cluster import cluster_nodes, cluster_start
from tests.cli.local import SEGMENT_SIZE_BYTES, Local


@pytest.mark.ci
def test_a_new_cluster_has_the_name_of_its_certificate_and_serves_with_tls(tmp_path: Path) -> None:
    ca.make(tmp_path, "shop").issue("local", ["127.0.0.1"], 30)
    files = os.path.relpath(tmp_path, "/")
    local = Local(tmp_path / "cluster")
    try:
        result = local.start(
            *("--nodes", 1, "--groups", 1, "--segment-size-bytes", SEGMENT_SIZE_BYTES),
            *("--tls-cert", f"{files}/local.crt", "--tls-key", f"{files}/local.key"),
            *("--tls-ca", f"{files}/ca.crt", "--tls-only"),
        )
        assert result.returncode == 0, result.stderr
        *_, port, tls, _, ca_file = result.stdout.split()
        assert (tls, ca_file) == ("--tls", str(tmp_path / "ca.crt"))
        with Redis("127.0.0.1", int(port), ssl=True, ssl_ca_certs=ca_file) as client:
            assert client.set("k", "v")
        assert local.file()["cluster_id"].startswith("shop:")
        assert local.status()["served"]
    finally:
        local.end()


def test_a_further_node_has_a_tls_port_of_its_own(tmp_path: Path) -> None:
    first = cluster_nodes.new_node(tmp_path, 1, range(9000, 9005), ["serve"], tls_cert="local.crt")
    second = cluster_nodes.new_node(tmp_path, 2, range(9005, 9010), first.command)
    assert first.setting("client_tls") == "127.0.0.1:9004"
    assert second.setting("client_tls") == "127.0.0.1:9009"


def test_a_certificate_for_another_address_is_refused(tmp_path: Path) -> None:
    ca.make(tmp_path, "shop").issue("m1", ["shop1.example"], 30)
    with pytest.raises(ConfigError, match=r"eraft certs --cluster-id shop .* local=127\.0\.0\.1"):
        cluster_start.new_cluster_id(str(tmp_path / "m1.crt"))
