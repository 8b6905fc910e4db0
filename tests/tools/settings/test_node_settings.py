"""A node's settings: TOML files, flags, and errors in them."""

import pytest

from eraft.errors import ConfigError
from eraft.node.options import SETTINGS, NodeOptions, Setting
from eraft.tools.files import toml_file
from eraft.tools.settings import node_settings


@pytest.fixture
def toml(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def write(text: str | bytes) -> str:
        path = tmp_path / "node.toml"
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return str(path)

    return write


@pytest.mark.slow
@pytest.mark.parametrize("name", SETTINGS)
def test_a_setting_has_a_known_kind_and_a_number_has_bounds(name):
    setting = SETTINGS[name]
    assert setting.kind in toml_file.EXPECTED
    assert isinstance(setting.takes, tuple) == (setting.kind in (int, float))


@pytest.mark.parametrize("size_bytes", [0, 1 << 20])
def test_the_memory_of_a_command_is_a_share_or_at_least_a_mebibyte(size_bytes):
    flags = {"data_dir": "d", "command_memory_bytes": size_bytes}
    assert node_settings.load(None, flags).command_memory_bytes == size_bytes


def test_settings_that_the_file_lacks_have_their_defaults(toml):
    path = toml('data_dir = "/d"\nclient = "127.0.0.1:7001"\nsegment_size_bytes = 4194304\n')
    options = node_settings.load(path, {})
    assert options == NodeOptions("/d", client="127.0.0.1:7001", segment_size_bytes=4194304)


def test_a_file_that_windows_has_saved_is_read(toml):
    path = toml('data_dir = "/d"\r\nmachine = "mü"\r\n'.encode("utf-8-sig"))
    assert node_settings.load(path, {}) == NodeOptions("/d", machine="mü")


def test_paths_in_the_file_are_those_of_a_shell(toml, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", "/home/me")
    files = 'tls_cert = "m.crt"\ntls_key = "m.key"\ntls_ca = "$HOME/ca.crt"\n'
    monkeypatch.chdir("/")
    options = node_settings.load(toml(f'data_dir = "~/d"\n{files}'), {})
    assert (options.data_dir, options.tls_ca) == ("/home/me/d", "/home/me/ca.crt")
    assert (options.tls_cert, options.tls_key) == (f"{tmp_path}/m.crt", f"{tmp_path}/m.key")


@pytest.mark.parametrize("existing", ["data/n1", "elsewhere/data/n1", "other"])
def test_a_data_directory_with_two_meanings_is_refused(toml, tmp_path, monkeypatch, existing):
    path = toml('data_dir = "data"')
    for name in ("elsewhere", existing):
        (tmp_path / name).mkdir(parents=True)
    assert node_settings.load(path, {}).data_dir == f"{tmp_path}/data"
    monkeypatch.chdir("elsewhere")
    with pytest.raises(ConfigError) as raised:
        node_settings.load(path, {})
    assert f"{tmp_path}/data or {tmp_path}/elsewhere/data: write the absolute" in str(raised.value)
    assert node_settings.load(path, {"data_dir": "/given"}).data_dir == "/given"


@pytest.mark.parametrize("text", ['["m1=h", "m2=i"]', '{m1 = "h", m2 = "i"}', '"m1=h,m2=i"'])
def test_machines_are_a_list_a_table_or_a_text(toml, text):
    assert node_settings.read_file(toml(f"machines = {text}"), {"machines": Setting(str, "")}) == {
        "machines": "m1=h,m2=i"
    }


def test_flags_override_the_file(toml):
    path = toml('data_dir = "/d"\nclient = "127.0.0.1:7001"\npeer = "127.0.0.1:7002"\n')
    options = node_settings.load(path, {"client": "127.0.0.1:9", "data_dir": "/e"})
    assert (options.data_dir, options.client, options.peer) == (
        "/e",
        "127.0.0.1:9",
        "127.0.0.1:7002",
    )


def test_a_whole_number_is_accepted_for_a_float(toml):
    options = node_settings.load(toml('data_dir = "/d"\ntick_s = 1\n'), {})
    assert options.tick_s == 1.0
    assert type(options.tick_s) is float


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (
            "cleint = 1",
            "unknown key 'cleint' (did you mean 'client'?); known keys: data_dir, client, peer",
        ),
        ("[server]\nport = 1", "unknown key 'server'"),
        ("client = 6379", "client = 6379 is not a string"),
        ('election_ticks = "10"', "election_ticks = '10' is not a whole number"),
        ("election_ticks = 1.5", "election_ticks = 1.5 is not a whole number"),
        ("election_ticks = true", "election_ticks = True is not a whole number"),
        ('tick_s = "fast"', "tick_s = 'fast' is not a number"),
        ("client", "this is not TOML"),
        ("data_dir = /srv/d", "this is not TOML: Invalid value (at line 1, column 12)"),
        ("machine: m1\ndata_dir = 'd'", "this is not TOML"),
        ("[eraft]\ndata_dir = 'd'", "settings have no sections, so remove the line [eraft]"),
        (b'client = "\xff"', "line 1 is not UTF-8"),
        ("data_dir = 'd'".encode("utf-16"), "line 1 is not UTF-8"),
        ("client = '127.0.0.1:1'", "data_dir is missing"),
        ("data_dir = 'd'\ncache_bytes = 512", "cache_bytes: 512 is less than 50331648"),
        ("data_dir = 'd'\ncommand_memory_bytes = 1", "1 is less than 1048576; 0 stands for"),
        ("data_dir = 'd'\ncommand_memory_bytes = -1", "-1 is not from 0 to"),
        ("data_dir = ''", "data_dir is missing"),
        ("data_dir = 'd'\nclient = 'here'", "client: 'here' is not host:port"),
        ("data_dir = 'd'\npeer = '1.2.3.4:99999'", "peer: '1.2.3.4:99999': a port is"),
        ("data_dir = 'd'\nadvertise_peer = '1.2.3.4:0'", "advertise_peer: '1.2.3.4:0': a port is"),
        ("data_dir = 'd'\nclient = ''", "client: a node needs client or client_tls"),
        ("data_dir = 'd'\ntls_only = 1", "tls_only = 1 is not true or false"),
        ("data_dir = 'd'\ntls_only = true", "tls_only needs tls_cert, tls_key and tls_ca"),
        ("data_dir = 'd'\ntls_cert = 'a'", "tls_cert needs tls_key and tls_ca too"),
        ("data_dir = 'd'\nclient = '[::1]:1'\npeer = '::1:1'", "peer: '::1:1': write an IPv6"),
        ("data_dir = 'd'\npeer = 'a:1,b:1'", "peer: 'a:1,b:1': this is not one host:port"),
        (
            "data_dir = 'd'\nclient = 'h:1'\nadmin = 'h:1'",
            "admin: h:1 is already the client address",
        ),
        ("data_dir = 'd'\nhttp = 'h'", "http: 'h' is not host:port"),
        ("data_dir = 'd'\nlog_format = 'xml'", "log_format: 'xml' is not text or json"),
        ("data_dir = 'd'\ntick_s = -0.5", "tick_s: -0.5 is not from 0.001 to 10"),
        ("data_dir = 'd'\ntick_s = nan", "tick_s: nan is not from 0.001 to 10"),
        ("data_dir = 'd'\nconnections = 0", "connections: 0 is not from 1 to 1000000"),
        (
            "data_dir = 'd'\nelection_ticks = 2",
            "election_ticks: 2 has to be more than heartbeat_ticks, which is 2",
        ),
        (
            "data_dir = 'd'\nsegment_size_bytes = 512",
            "segment_size_bytes: 512 is not from 65536 to",
        ),
        ("data_dir = 'd'\nclient_memory_bytes = 1000", "1000 is not from 33554432 to"),
        ("data_dir = 'd'\nvalue_size_bytes = 1000000000", "is not from 1024 to 16777216"),
        ("data_dir = 'd'\nlog_retention_bytes = 1000", "1000 is not from 1048576 to"),
    ],
)
def test_a_wrong_setting_is_named_with_its_file_and_key(toml, text, complaint):
    path = toml(text)
    with pytest.raises(ConfigError) as raised:
        node_settings.load(path, {})
    assert str(raised.value).startswith(f"{path}: ")
    assert complaint in str(raised.value)


def test_a_wrong_flag_is_named_as_a_flag(toml):
    with pytest.raises(ConfigError, match="^--segment-size-bytes: 5 is not from 65536 to"):
        node_settings.load(toml("data_dir = 'd'"), {"segment_size_bytes": 5})
    with pytest.raises(ConfigError, match="^--data-dir is missing"):
        node_settings.load(None, {})


def test_a_file_that_is_not_there_is_named(tmp_path):
    with pytest.raises(ConfigError, match=r"absent\.toml: No such file"):
        node_settings.load(str(tmp_path / "absent.toml"), {})


def test_serve_refuses_a_wrong_file_with_status_2(cli, toml):
    path = toml("cleint = 1")
    result = cli("serve", "--config", path)
    assert result.status == 2
    assert result.err.startswith(f"eraft: {path}: unknown key 'cleint'")
