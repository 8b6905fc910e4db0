"""The validation of settings by `eraft up`."""

import socket
from pathlib import Path

import pytest

from eraft.cli.machines import up_command
from eraft.cli.main import build_parser
from eraft.errors import ConfigError
from eraft.limits import MIB
from eraft.tools.supervisor.machines import capacity, record
from eraft.tools.supervisor.machines.agreement import BootstrapPlan

SETTINGS = 'machine = "m1"\nmachines = ["m1=127.0.0.1"]\ndata_dir = "/data"\n'


@pytest.fixture
def remarks(tmp_path, monkeypatch):
    """Return a function that returns what a start from a directory warns of."""
    (tmp_path / "eraft.toml").write_text(SETTINGS)

    def remarks(directory: str, *flags: str) -> list[str]:
        monkeypatch.chdir(tmp_path / directory)
        words = ["up", "--config", str(tmp_path / "eraft.toml"), *flags]
        up_command.read(build_parser().parse_args(words))
        return [*up_command.remarks()]

    return remarks


def test_there_are_more_nodes_if_each_takes_less_memory(monkeypatch):
    monkeypatch.setattr(capacity, "measure", lambda: capacity.Capacity(8, "", 1024 * MIB, ""))
    values = {"machine": "m1", "machines": "m1=127.0.0.1", "cluster_id": "c", "data_dir": "d"}
    sizes = (128 * MIB, 896 * MIB)
    assert [
        up_command.settings_of({**values, "client_memory_bytes": it}).nodes for it in sizes
    ] == [
        4,
        1,
    ]


def test_only_a_given_number_of_nodes_makes_a_group_for_each():
    values = {"machine": "m1", "machines": "m1=127.0.0.1", "data_dir": "d"}
    assert not up_command.settings_of(values).group_per_node
    assert up_command.settings_of({**values, "nodes": 2}).group_per_node


def test_settings_with_which_no_node_can_run_are_refused_before_the_first_start(remarks, tmp_path):
    with pytest.raises(ConfigError, match="^--tick-s: 20.0 is not from"):
        remarks(".", "--tick-s", "20")
    with pytest.raises(ConfigError, match="tls_client_certs|--tls-client-certs"):
        remarks(".", "--tls-client-certs")
    file = tmp_path / "eraft.toml"
    file.write_text(SETTINGS + "value_size_bytes = 0\n")
    with pytest.raises(ConfigError, match=f"^{file}: value_size_bytes: 0 is not from 1024 to"):
        remarks(".")


def settings(*flags: str):
    return up_command.settings_of(up_command.read(build_parser().parse_args(["up", *flags])))


def test_the_environment_counts_below_flags_and_above_the_file(tmp_path, monkeypatch):
    file = tmp_path / "eraft.toml"
    file.write_text(SETTINGS + 'zone = "a"\nnodes = 1\ninsecure = true\ncluster_id = "file"\n')
    for name, text in {
        "CONFIG": str(file),
        "ZONE": "b\r",
        "NODES": "2",
        "INSECURE": "False",
        "CLUSTER_ID": "",
        "TICK_S": "0.1",
        "DATA_DIR": "~/data",
    }.items():
        monkeypatch.setenv(f"ERAFT_{name}", text)
    found = settings("--nodes", "3")
    assert (found.cluster, found.nodes, found.insecure) == ("file", 3, False)
    assert found.node_settings == {"zone": "b", "tick_s": 0.1}
    assert found.data_dir == Path.home() / "data"


@pytest.mark.parametrize(
    ("name", "text", "error"),
    [
        ("ERAFT_CACHE_BYTES", "1Gi", "^ERAFT_CACHE_BYTES='1Gi' is not a whole number"),
        ("ERAFT_INSECURE", "maybe", "^ERAFT_INSECURE='maybe' is not true or false"),
        ("ERAFT_TICK_S", "20", "^ERAFT_TICK_S: 20.0 is not from"),
    ],
)
def test_a_wrong_variable_is_named(remarks, monkeypatch, name, text, error):
    monkeypatch.setenv(name, text)
    with pytest.raises(ConfigError, match=error):
        remarks(".")


def test_a_misspelt_variable_is_named_and_others_are_not(remarks, monkeypatch):
    for name in ("DATADIR", "NODE", "PORT", "SERVICE_HOST", "TLS_CERT", "IMPL"):
        monkeypatch.setenv(f"ERAFT_{name}", "text")
    assert remarks(".") == ["the variable ERAFT_DATADIR is ignored: did you mean ERAFT_DATA_DIR?"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("user", "is_set"), [("", True), ("default", True), ("default\r", True), ("ops", False)]
)
def test_the_password_of_an_operator_does_not_become_that_of_a_new_cluster(
    monkeypatch, user, is_set
):
    monkeypatch.setenv("ERAFT_USER", user)
    monkeypatch.setenv("ERAFT_PASSWORD_FILE", "/password")
    assert ("password_file" in up_command.read(build_parser().parse_args(["up"]))) == is_set


def test_a_password_file_before_the_command_counts_too():
    args = build_parser().parse_args(["--password-file", "/password", "up"])
    assert up_command.read(args)["password_file"] == "/password"


@pytest.mark.slow
@pytest.mark.parametrize("host", ["m2", "m2.example.org"])
def test_a_machine_is_called_as_its_host(monkeypatch, host):
    monkeypatch.setattr(socket, "gethostname", lambda: host)
    assert settings("--machines=m1=127.0.0.1,m2=127.0.0.2", "--data-dir=d").machine == "m2"
    with pytest.raises(ConfigError, match=f"the host name {host} is not one of m1$"):
        settings("--machines=m1=127.0.0.1", "--data-dir=d")


def test_listening_and_advertising_are_apart():
    flags = ["--machine=m1", "--machines=m1=one.example", "--data-dir=d", "--insecure"]
    node = settings(*flags, "--listen=::", "--advertise-client=203.0.113.7:7001").node(5, 1)
    assert (node["client"], node["advertise_client"]) == ("[::]:6380", "203.0.113.7:7002")
    assert (node["peer"], node["advertise_peer"]) == ("[::]:16380", "one.example:16380")
    node = settings(*flags, "--certs=c", "--advertise-client=out.example").node(5, 1)
    assert node["advertise_client_tls"] == "out.example:7380"
    assert node["loopback"]
    assert not settings(*flags, "--no-loopback").node(5, 0)["loopback"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flags", "error"),
    [
        ("--machines=m=0.0.0.0 --insecure", "127.0.0.1 if it is alone, and give --listen 0.0.0.0"),
        ("--machines=m=127.0.0.1 --listen=0.0.0.0", "0.0.0.0 is not loopback, and nothing"),
        ("--machines=m=127.0.0.1 --listen=0.0.0.0:6379", "give only a host"),
        ("--machines=m=127.0.0.1 --listen=6379", "give only a host"),
        ("--machines=m=127.0.0.1 --advertise-client=6380", "this is not HOST or HOST:PORT"),
        ("--machines=m=127.0.0.1 --advertise-http=http://a:80/", "this is not HOST or HOST:PORT"),
        ("--machines=m=127.0.0.1 --advertise-client=0.0.0.0", "to a wildcard address"),
        ("--machines=m=127.0.0.1 --advertise-http=a:65535", "further nodes use the ports"),
    ],
)
def test_addresses_with_which_no_node_can_run_are_refused_at_once(flags, error):
    with pytest.raises(ConfigError, match=error):
        settings("--machine=m", "--data-dir=d", *flags.split())


def test_an_empty_variable_with_the_line_end_of_windows_is_not_set(monkeypatch):
    monkeypatch.setenv("ERAFT_NODES", "\r")
    assert "nodes" not in up_command.read(build_parser().parse_args(["up"]))


@pytest.mark.parametrize(("host", "warnings"), [("127.0.0.2", 1), ("127.0.0.1", 0), ("::", 0)])
def test_listening_where_nobody_connects_is_named(host, warnings):
    flags = ["--machine=m", "--machines=m=127.0.0.1", "--data-dir=d", "--insecure"]
    assert len([*up_command._listens_elsewhere(settings(*flags, "--listen", host))]) == warnings


def test_the_mode_may_come_from_the_environment(monkeypatch):
    words = ["up", "--machine", "m1", "--machines", "m1=127.0.0.1", "--data-dir", "d"]
    args = build_parser().parse_args(words)
    for mode in ("", "standalone"):
        monkeypatch.setenv("ERAFT_MODE", mode)
        assert up_command.settings_of(up_command.read(args)).mode == mode
    monkeypatch.setenv("ERAFT_MODE", "single")
    with pytest.raises(ConfigError, match="'single' is not cluster or standalone"):
        up_command.settings_of(up_command.read(args))


@pytest.mark.parametrize(
    ("flag", "text"),
    [("--zone", "Room 1"), ("--cluster-id", "a b"), ("--machines", "m1=127.0.0.1,m/2=127.0.0.2")],
)
def test_a_name_that_other_machines_would_refuse_is_refused_at_the_start(flag, text):
    with pytest.raises(ConfigError, match=f"^{flag}: only letters, digits"):
        settings("--machine", "m1", "--machines", "m1=127.0.0.1", "--data-dir", "d", flag, text)


def test_a_machine_that_has_data_only_warns_of_its_zone(tmp_path, caplog):
    record.write(
        tmp_path, record.Record("m1", BootstrapPlan("c:1", {"m1": (1,)}, {1: "h:1"}), founded=True)
    )
    flags = "--machine", "m1", "--machines", "m1=127.0.0.1", "--data-dir", str(tmp_path)
    assert settings(*flags, "--zone", "Room 1").node_settings["zone"] == "Room 1"
    assert "--zone: only letters, digits" in caplog.text


def test_sentinel_ports_lie_above_those_of_clients_also_behind_nat() -> None:
    flags = "--machine=m", "--machines=m=127.0.0.1", "--data-dir=d"
    assert "sentinel" not in settings(*flags).node(5, 1)
    node = settings(*flags, "--sentinel-ports", "--advertise-client=out.example:7000").node(5, 1)
    assert (node["sentinel"], node["sentinel_replica"]) == ("127.0.0.1:9380", "127.0.0.1:10380")
    assert node["advertise_sentinel"] == "out.example:10001"
    with pytest.raises(ConfigError, match="--sentinel-ports uses higher ports"):
        settings(*flags, "--sentinel-ports", "--advertise-client=out.example:62000")
