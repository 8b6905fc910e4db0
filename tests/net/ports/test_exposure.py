"""Which ports other machines may reach without protection, and directories that allow more."""

import json

import pytest

from eraft.errors import ConfigError
from eraft.net.ports import exposure
from eraft.net.ports.exposure import check_exposed
from eraft.node.options import NodeOptions
from eraft.storage.directory import format_directory, open_directory

TLS = {"tls_cert": "a", "tls_key": "b", "tls_ca": "c"}


@pytest.mark.parametrize("host", ["127.0.0.1", "127.1.2.3", "localhost", "[::1]"])
def test_loopback_needs_no_protection(caplog, host):
    check_exposed(NodeOptions("d", client=f"{host}:1", peer=f"{host}:2", admin=f"{host}:3"))
    assert not caplog.messages


@pytest.mark.parametrize("host", ["0.0.0.0", "10.0.0.1", "[::]", "example.org"])
def test_ports_that_others_reach_have_to_be_encrypted(caplog, monkeypatch, host):
    monkeypatch.setattr(exposure, "check_name", lambda host, what: None)  # it resolves
    for name in ("peer", "admin", "http"):
        exposed = {name: f"{host}:1"}
        with pytest.raises(ConfigError, match="nothing there is encrypted: give tls_cert"):
            check_exposed(NodeOptions("d", **exposed))
        check_exposed(NodeOptions("d", **exposed, insecure=True))
        assert "anybody who reaches it can read and write" in caplog.messages[-1]
        check_exposed(NodeOptions("d", **exposed, **TLS))
        assert "also accepts connections without TLS" in caplog.messages[-1]
        check_exposed(NodeOptions("d", **exposed, **TLS, tls_only=True))
    assert len(caplog.messages) == 6


def test_a_misspelt_name_is_told_as_such():
    why = "peer address shop1..example:1: the host name shop1..example does not resolve"
    with pytest.raises(ConfigError, match=why):
        check_exposed(NodeOptions("d", peer="shop1..example:1"))


def forget_release(path, blob_files):
    """Make the directory look as one that a released commit has formatted and served."""
    file = path / "identity.json"
    identity = json.loads(file.read_text())
    del identity["insecure"]
    file.write_text(json.dumps(identity))
    (path / "state" / "OPTIONS-000007").write_text(f"  enable_blob_files={blob_files}\n")


@pytest.mark.parametrize(("blob_files", "insecure"), [("false", True), ("true", False)])
def test_only_directories_of_b6acc8a_count_as_insecure(tmp_path, blob_files, insecure):
    format_directory(str(tmp_path), "c", 1, {1: "10.0.0.1:1"}, segment_size_bytes=1 << 16)
    with open_directory(str(tmp_path)) as directory:
        assert not directory.identity.insecure
    forget_release(tmp_path, blob_files)
    for _ in range(2):
        with open_directory(str(tmp_path)) as directory:
            assert directory.identity.insecure == insecure
        # The database is made anew with the options of this release.
        (tmp_path / "state" / "OPTIONS-000007").write_text("  enable_blob_files=true\n")
