"""The image, run as its Containerfile says."""

import os
from pathlib import Path

import pytest
import redis

import eraft
from tests.cli.local import wait_until
from tests.containers.runtime import Mount, Runtime, Spec

pytestmark = pytest.mark.slow


@pytest.mark.containers
def test_it_has_compiled_modules_and_no_compiler(runtime: Runtime) -> None:
    script = "eraft --version; id -u; ! command -v cc gcc ld pip; ! touch /opt/eraft/file"
    script += "; eraft deploy-file eraft.service"
    container = runtime.start(Spec("look", runtime.new_host(), ["sh", "-ec", script]))
    assert container.wait() == 0, container.output()
    assert container.output().splitlines()[:2] == [f"eraft {eraft.__version__} (cython)", "10001"]


@pytest.mark.containers
def test_it_declares_the_volumes_of_both_commands(runtime: Runtime) -> None:
    assert runtime.image.config["Volumes"].keys() == {"/var/lib/eraft", "/data"}


@pytest.mark.containers
def test_one_container_serves_and_is_healthy(runtime: Runtime, tmp_path: Path) -> None:
    volume, host = tmp_path / "volume", runtime.new_host()
    volume.mkdir()
    owner = (runtime.image.root / "var/lib/eraft").stat()
    os.chown(volume, owner.st_uid, owner.st_gid)  # as Docker does for a new volume
    variables = {"ERAFT_MACHINES": "m1=127.0.0.1", "ERAFT_INSECURE": "true"}
    variables["ERAFT_ADVERTISE_CLIENT"] = runtime.network.addresses[host]
    spec = Spec("m1", host, environment=variables, mounts=[Mount(volume, "/var/lib/eraft")])
    _, *check = runtime.image.config["Healthcheck"]["Test"]
    for expected in (1, 2):
        container = runtime.start(spec)
        wait_until(lambda it=container: it.run(*check).returncode == 0, "it is healthy")
        with redis.Redis(container.address, 6379) as client:
            assert client.info("server")["redis_mode"] == "standalone"
            assert client.incr("starts") == expected
        assert "m1" in container.do("eraft", "status")
        assert container.stop() == 0


@pytest.mark.parametrize("program", [["redis-server"], []])
@pytest.mark.containers
def test_it_takes_the_command_of_a_redis(
    runtime: Runtime, tmp_path: Path, program: list[str]
) -> None:
    volume = tmp_path / "volume"
    volume.mkdir()
    os.chown(volume, 999, 999)  # as Redis's image leaves it
    arguments = [*program, "--appendonly", "yes"]
    spec = Spec("redis", runtime.new_host(), arguments=arguments, mounts=[Mount(volume, "/data")])
    refused = runtime.start(spec)
    assert (refused.wait(), 'user: "999:999"' in refused.output()) == (2, True)
    _, *check = runtime.image.config["Healthcheck"]["Test"]
    spec.user = "999:999"
    for expected in (1, 2):
        container = runtime.start(spec)
        wait_until(lambda it=container: it.run(*check).returncode == 0, "it is healthy")
        with redis.Redis(container.address) as client:
            assert client.incr("starts") == expected
        assert container.stop() == 0
