"""What a redis.conf and the flags of redis-server mean for a start, before any effect."""

import codecs
import os
import shlex
from pathlib import Path

import pytest

from eraft.cli.dev import planning
from eraft.cli.main import build_parser
from eraft.errors import ConfigError
from eraft.tools.dev import configured_users, directive_table, image, plan
from tests.shardkv.commands.redis_server import program_of, redis_server

CONF = 'port 7000\n# it\'s a comment\nrequirepass "a b"\nappendonly yes\nproto-max-bulk-len 2mb\n'


@pytest.fixture(autouse=True)
def _in_an_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def planned(line: str) -> plan.StartPlan:
    words = shlex.split(line)
    return planning.make(build_parser("dev").parse_args(words))


def refusal(line: str) -> str:
    with pytest.raises(ConfigError) as caught:
        planned(line)
    return str(caught.value)


@pytest.mark.parametrize(
    "line",
    [
        "dev --p 7000 --d x --j",
        "dev --po=7000 --di=x --js",
        "--tls-key k dev --port 7000 --dir x",
        "dev '--port 7000' --DIR x",
    ],
)
def test_abbreviations_and_other_forms_of_flags_work(line: str) -> None:
    made = planned(line)
    assert (made.endpoints.port, made.options.data_dir, made.remarks) == (7000, "x", [])


@pytest.mark.parametrize(
    "data",
    [
        codecs.BOM_UTF8 + CONF.encode(),
        CONF.replace("\n", "\r\n").encode(),
        CONF.upper().replace("A B", "a b").encode(),
    ],
)
def test_a_file_from_windows_means_the_same(data: bytes) -> None:
    Path("clean.conf").write_text(CONF)
    Path("other.conf").write_bytes(data)
    clean, other = planned("dev clean.conf"), planned("dev other.conf")
    for name in ("options", "endpoints", "users", "remarks"):
        assert getattr(clean, name) == getattr(other, name)
    assert (clean.endpoints.port, clean.options.value_size_bytes) == (7000, 2 * 1024 * 1024)


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("flag", ["", "--include", "--aclfile"])
def test_a_file_in_another_encoding_is_named_with_the_cause(flag: str, encoding: str) -> None:
    Path("other.conf").write_text(CONF, encoding)
    assert "other.conf has null characters, as UTF-16 has" in refusal(f"dev {flag} other.conf")


def test_a_password_in_a_file_may_have_any_bytes() -> None:
    Path("redis.conf").write_bytes(codecs.BOM_UTF8 + b"requirepass \xe4\xff\n")
    assert planned("dev redis.conf").users == configured_users.only_default(b"\xe4\xff")


@pytest.mark.parametrize(
    ("text", "words", "is_kept"),
    [
        ("", "redis.conf", True),
        ("", "--include redis.conf", True),
        ("appendonly no", "redis.conf", True),
        ("", "redis.conf --save ''", False),
        ('save ""', "redis.conf", False),
        ('save ""', "redis.conf --appendonly yes", True),
        ('save ""\nshutdown-on-sigterm save now', "redis.conf", True),
        ('save ""\nshutdown-on-sigterm nosave', "redis.conf", False),
        ("include off.conf", "redis.conf", False),
        ("include off.conf\nsave 60 1", "redis.conf", True),
    ],
)
def test_a_file_keeps_the_data_that_redis_keeps_with_it(text, words, is_kept) -> None:
    Path("redis.conf").write_text(text)
    Path("off.conf").write_text('save ""')
    made = planned(f"dev {words}")
    assert (made.options.data_dir, made.redis_directory) == ("./eraft-data" * is_kept, ".")


def test_a_suggested_command_is_quoted_for_the_shell(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("my data").mkdir()
    monkeypatch.setattr(os, "getuid", lambda: 54321)
    monkeypatch.setattr(os, "access", lambda *_: False)
    assert f"`chown -R 54321 '{Path.cwd()}/my data'`" in refusal("dev --dir 'my data'")


def test_later_settings_override_earlier_ones_through_includes() -> None:
    Path("etc/conf.d").mkdir(parents=True)
    Path("etc/redis.conf").write_text("port 1\ncluster-enabled yes\ninclude conf.d/*.conf\n")
    Path("etc/conf.d/a.conf").write_text("port 2\ntimeout 1\n")
    Path("etc/conf.d/b.conf").write_text("port 3\n")
    made = planned("dev etc/redis.conf --cluster-enabled no --timeout 9")
    assert (made.endpoints.port, made.settings.live) == (3, {b"timeout": b"9"})


def test_the_threads_of_redis_lead_to_the_flag_of_eraft() -> None:
    [remark] = planned("dev --io-threads 4").remarks
    assert "see --io-thread " in remark


def test_all_refusals_come_together_with_their_lines_and_without_passwords() -> None:
    wrong = {
        'requirepass "hunter2': "unbalanced quotes",
        "requirepass hunter2 # mine": "takes one value",
        "user bob on hunter2": "rule 2 after the user's name",
        "user eve on >hunter2 (+get ~k)": "Selectors",
        "maxmemory 1.5gb": "as in 256mb",
        "include redis.conf": "includes itself",
        "include absent.conf": "No such file",
        "requirepas hunter2": "did you mean requirepass",
        "cluster-enable yes": "did you mean cluster-enabled",
        "io-thread off": "the flag --io-thread",
        "rename-command CONFIG hunter2": "ACL rule",
        "replicaof 127.0.0.1 1": "eraft import",
        "loadmodule a.so": "no modules",
        "tls-port 6380": "--client-tls",
        "min-replicas-to-write 1": "eraft up",
        "appendonly maybe": "'yes' or 'no'",
        "timeout soon": "integer",
        "port 0": "no client could connect",
    }
    Path("redis.conf").write_text("\n".join(wrong))
    text = refusal("dev redis.conf")
    for number, why in enumerate(wrong.values(), 1):
        assert any(f"redis.conf:{number}: " in it and why in it for it in text.splitlines()), why
    assert "hunter2" not in text


@pytest.mark.parametrize(
    ("flags", "why"),
    [
        ("--requirepass", "value is missing"),
        ("--requirepass --appendonly yes", "takes one value"),
        ("--requirepass a --user default on nopass", "do not include this password"),
        ("--aclfile absent.acl", "No such file"),
        ("--protected-mode no --http 0.0.0.0:8379", "is not loopback"),
    ],
)
def test_nothing_that_protects_access_is_dropped(flags: str, why: str) -> None:
    assert why in refusal(f"dev {flags}")


@pytest.mark.parametrize("flags", ["--user default off", "--aclfile users.acl"])
def test_the_rules_of_the_default_user_replace_its_defaults(flags: str) -> None:
    Path("users.acl").write_text("user default off\n")
    assert planned(f"dev {flags}").users == {"default": ("off",)}


@pytest.mark.parametrize(
    ("line", "data_dir"),
    [
        ("dev", ""),
        ("dev --save '' --appendonly no", ""),
        ("dev --appendonly yes", "./eraft-data"),
        ("dev --save 60 1", "./eraft-data"),
        ("dev --dir new --save ''", "new"),
        ("dev --dir new --logfile log.txt", "new/eraft-data"),
        ("redis-server", "./eraft-data"),
        ("redis-server --save --port 1", ""),
        ("redis-server --save '\"\"'", ""),
        ("redis-server --save '\"60\" 1' --supervised upstart", "./eraft-data"),
        ("valkey-server --save '' --appendonly yes", "./eraft-data"),
    ],
)
def test_data_persists_where_it_is_asked_to(line: str, data_dir: str) -> None:
    assert planned(line).options.data_dir == data_dir
    assert not any(Path().iterdir())


@pytest.mark.parametrize(
    ("name", "value"),
    [("zone", "Zürich"), ("machine", "m" * 65), ("advertise_sentinel", "bücher.example:1")],
)
def test_a_name_that_other_nodes_would_refuse_prevents_the_start(name: str, value: str) -> None:
    Path("node.toml").write_text(f'{name} = "{value}"\n', encoding="utf-8")
    assert refusal("dev --config node.toml").startswith(f"node.toml: {name}: ")


@pytest.mark.parametrize(
    ("flags", "setting"),
    [
        ("--maxmemory 1gb --maxmemory-policy ALLKEYS-lru", "0=1024mb:allkeys"),
        ("--maxmemory 1mb --maxmemory-policy volatile-ttl", "0=16mb:volatile"),
        ("--maxmemory 64mb", "0=64mb:noeviction"),
    ],
)
def test_the_warning_of_a_memory_limit_names_the_setting_that_ends_it(flags, setting) -> None:
    (warning,) = [it for it in planned(f"dev {flags}").remarks if "WARNING" in it]
    assert warning.startswith("WARNING: no key is evicted")
    assert f"--database-sizes {setting}" in warning
    remarks = planned(f"dev {flags} --database-sizes {setting}").remarks
    assert not any("WARNING" in it for it in remarks)


def test_the_image_has_the_defaults_of_that_of_redis(monkeypatch: pytest.MonkeyPatch) -> None:
    assert not planned("redis-server").options.insecure
    monkeypatch.setenv("ERAFT_IMAGE", "1")
    assert planned("redis-server").options.insecure
    assert not planned("redis-server --protected-mode yes").options.insecure
    for words in (["--appendonly", "yes"], ["/etc/redis.conf"]):
        assert image.with_command(words) == ["redis-server", *words]
    for words in (["--version"], ["--user", "a", "status"], ["--tls-ca", "ca.crt", "status"]):
        assert image.with_command(words) == words


@pytest.mark.slow
@pytest.mark.parametrize("version", ["7.0", "7.4", "8.8", "valkey"])
def test_each_setting_of_a_real_server_is_classified(tmp_path: Path, version: str) -> None:
    if (program := program_of(version)) is None:
        pytest.skip(f"needs the server {version}")
    with redis_server(tmp_path, cluster=False, program=program) as connection:
        found = [it.decode() for it in connection.execute(b"CONFIG", b"GET", b"*")]
    values = dict(zip(found[::2], found[1::2], strict=True))
    assert [it for it in values if not directive_table.is_known(it)] == []
    Path("redis.conf").write_text("".join(f'{name} "{it}"\n' for name, it in values.items()))
    planned("dev redis.conf")
