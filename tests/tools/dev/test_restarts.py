"""What `eraft redis-server` calls durable is there after a restart, and the rest is refused."""

import os
from contextlib import ExitStack
from pathlib import Path

import pytest
from redis import AuthenticationError, Redis, ResponseError

from eraft.errors import ConfigError
from eraft.tools.dev import temporary_data
from eraft.tools.dev.configured_users import ConfiguredAclFile
from eraft.tools.dev.directives import Directive, Report
from eraft.tools.dev.redis_settings import RedisSettings
from tests.cli.local import eraft
from tests.tools.dev.running import serving

DEV = ("dev", "--port", 0)


@pytest.mark.system
def test_appendonly_yes_keeps_data_that_was_temporary(tmp_path: Path) -> None:
    with serving(tmp_path, *DEV, TMPDIR=str(tmp_path)) as node, Redis.from_url(node.url) as client:
        client.rpush("jobs", "before")
        assert client.info()["aof_enabled"] == 0
        assert client.config_get("appendonly") == {"appendonly": "no"}
        for command in ("CONFIG SET save 1", "ACL SAVE", "WAITAOF 1 0 0"):
            with pytest.raises(ResponseError, match=r"temporary|appendonly is disabled"):
                client.execute_command(*command.split())
        assert client.config_set("appendonly", "no")
        assert client.config_set("appendonly", "yes")
        assert client.info()["aof_enabled"] == 1
        assert client.config_get("appendonly") == {"appendonly": "yes"}
        client.rpush("jobs", "after")
    assert os.listdir(tmp_path) == ["eraft-data"]
    with serving(tmp_path, *DEV, "--appendonly", "yes") as node:
        assert Redis.from_url(node.url).lrange("jobs", 0, -1) == [b"before", b"after"]


@pytest.mark.system
def test_sizes_stay_with_the_data_until_a_start_gives_others(tmp_path: Path) -> None:
    policies = []
    for value in ("1=16mb:allkeys", "1=16mb:allkeys", None, "0=1gb 1=32mb:volatile", ""):
        flags = () if value is None else ("--database-sizes", value)
        with serving(tmp_path, *DEV, "--dir", "data", *flags) as node:
            policies.append(Redis.from_url(f"{node.url}/1").info()["maxmemory_policy"])
    assert policies == ["allkeys-lru"] * 3 + ["volatile-lru", "noeviction"]


@pytest.mark.slow
def test_a_redis_conf_keeps_the_data_and_a_start_that_saves_nothing_gets_a_copy(tmp_path) -> None:
    (tmp_path / "redis.conf").write_text("bind 127.0.0.1\n")
    lengths = []
    for flags in ((), ("--save", ""), ()):
        with serving(tmp_path, *DEV, "redis.conf", *flags) as node, Redis.from_url(node.url) as it:
            lengths.append(it.rpush("jobs", "job"))
    assert lengths == [1, 2, 2]


@pytest.mark.ci
def test_a_start_that_declares_only_other_users_keeps_the_password_of_default(tmp_path) -> None:
    with serving(tmp_path, *DEV, "--dir", "data", "--requirepass", "secret"):
        pass
    with serving(tmp_path, *DEV, "--dir", "data", "--user", "bob", "on", ">b") as node:
        with pytest.raises(AuthenticationError):
            Redis.from_url(node.url).ping()
        assert Redis.from_url(node.url, password="secret").acl_users() == ["bob", "default"]
    with serving(tmp_path, *DEV, "--dir", "data", "--requirepass", "") as node:
        assert Redis.from_url(node.url).ping()


@pytest.mark.ci
def test_a_dump_that_comes_after_the_first_start_is_named(tmp_path: Path) -> None:
    with serving(tmp_path, *DEV, "--dir", "data"):
        pass
    (tmp_path / "data" / "dump.rdb").touch()
    with serving(tmp_path, *DEV, "--dir", "data") as node:
        pass
    assert "dump.rdb is new, but is not loaded" in node.errors


@pytest.mark.slow
def test_a_password_file_protects_default_but_replaces_no_password(tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.touch(0o600)
    for password in ("first", "second"):
        file.write_text(password)
        with serving(tmp_path, *DEV, "--dir", "data", ERAFT_PASSWORD_FILE=str(file)) as node:
            for wrong in (None, "second"):
                with pytest.raises(AuthenticationError):
                    Redis.from_url(node.url, password=wrong).ping()
            assert Redis.from_url(node.url, password="first").ping()


@pytest.mark.ci
def test_a_start_makes_no_cache_of_a_database_with_jobs(tmp_path: Path) -> None:
    words = (*DEV, "--dir", tmp_path / "data", "--database-sizes")
    with serving(tmp_path, *words, "") as node:
        Redis.from_url(node.url).sadd("queues", "default")
        Redis.from_url(node.url).lpush("queue:default", '{"class":"Mail","jid":"1"}')
        Redis.from_url(f"{node.url}/1").set("page", "text")
    refused = eraft(*words, "0=16mb:allkeys")
    assert (refused.returncode, "database 0 has a job queue" in refused.stderr) == (2, True)
    with serving(tmp_path, *words, "0=16mb 1=16mb:allkeys") as node:
        assert Redis.from_url(f"{node.url}/1").info()["maxmemory_policy"] == "allkeys-lru"


def test_temporary_data_replaces_no_other(tmp_path: Path) -> None:
    (tmp_path / "eraft-data").mkdir()
    with ExitStack() as stack:
        os.mkdir(path := temporary_data.make(stack, str(tmp_path)))
        with pytest.raises(ConfigError, match="has other data"):
            temporary_data.keep(path, str(tmp_path))
        assert not os.path.islink(path)


def test_temporary_data_on_another_file_system_is_not_called_kept(tmp_path: Path) -> None:
    if os.stat("/dev/shm").st_dev == tmp_path.stat().st_dev:
        pytest.skip("/dev/shm is no other file system")
    with ExitStack() as stack:
        os.mkdir(path := temporary_data.make(stack, "/dev/shm"))
        with pytest.raises(ConfigError, match="another file system"):
            temporary_data.keep(path, str(tmp_path))
    assert not os.listdir(tmp_path)


def test_a_user_of_an_earlier_release_that_no_aclfile_can_have_is_not_saved(tmp_path: Path) -> None:
    file = tmp_path / "users.acl"
    settings = RedisSettings([Directive("aclfile", (bytes(file),))], Report())
    with pytest.raises(ConfigError, match="no aclfile can have"):
        ConfiguredAclFile(settings).save([b"user two\nlines off"])
    assert not file.exists()


@pytest.mark.system
def test_acl_save_and_load_use_the_aclfile(tmp_path: Path) -> None:
    file, flags = tmp_path / "users.acl", (*DEV, "--aclfile", "users.acl")
    file.write_text("user default on nopass ~* &* +@all\n")
    with serving(tmp_path, *flags) as node, Redis.from_url(node.url) as client:
        client.execute_command("ACL", "SETUSER", "app", "on", ">pw", "%R~a*", "&b", "+@read")
        assert client.acl_save()
        users = client.acl_list()
        with pytest.raises(ResponseError, match="can't contain spaces"):
            client.execute_command("ACL", "SETUSER", "two\nlines")
    with serving(tmp_path, *flags) as node, Redis.from_url(node.url) as client:
        assert client.acl_list() == users
        file.write_text("user new on\nuser wrong what\n")
        with pytest.raises(ResponseError, match=r"users\.acl:2"):
            client.acl_load()
        assert client.acl_list() == users
        file.write_text("user new on\nuser other on\n")
        assert client.acl_load()
        assert client.acl_users() == ["default", "new", "other"]
