"""docs/deploy.md, followed to the letter on three machines; for systemd see `test_service.py`."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chaos.machines import Machines, connected
from tests.chaos.privileges import real
from tests.cli.local import await_no_alarms, wait_until
from tests.deploy.manual import (
    BACKUP,
    CERTS,
    CLIENTS,
    METRICS,
    RESTORE,
    SETTINGS,
    STATUS,
    TRIAL,
    UP,
    USER,
)

HOSTS = ("1", "2", "3")

APPLICATION = """
import redis
web = redis.cluster.RedisCluster(
    host="10.0.0.3", port=7379, ssl=True, ssl_ca_certs="/etc/eraft/ca.crt",
    username="web", password="another password", decode_responses=True,
)
web.set("web:a", "b")
print(web.get("web:a"))
try:
    web.get("greeting")
except redis.exceptions.NoPermissionError:
    print("NOPERM")
"""
"""What an application does as its user."""


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with connected(tmp_path, [*HOSTS, "laptop"]) as machines:
        yield machines


@real
@pytest.mark.skipif(shutil.which("redis-cli") is None, reason="redis-cli is not installed")
@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not installed")
def test_the_page_ends_with_a_safe_cluster(machines: Machines) -> None:
    for host in HOSTS:
        machines.do(host, "true")  # makes its files
    machines.do("laptop", CERTS)
    for host in HOSTS:
        machines.do(host, SETTINGS.replace("N=1", f"N={host}"))
        machines.serve(host, UP)
    wait_until(lambda: machines.run("1", STATUS)[0] == 0, f"it serves\n{machines.logs()}")
    assert "m1" in machines.do("1", STATUS)
    await_no_alarms(lambda: machines.do("1", STATUS))
    assert machines.do("2", CLIENTS).split() == ["OK", "hello"]
    login = CLIENTS.splitlines()[0] + "\n"
    assert machines.do("1", login + USER).split() == ["OK"]
    assert machines.do("2", f"{sys.executable} -c '{APPLICATION}'").split() == ["b", "NOPERM"]
    assert "eraft_groups_led" in machines.do("3", METRICS)
    variables = STATUS.splitlines()[0] + "\n"
    assert " keys of " in machines.do("1", variables + BACKUP)
    machines.serve("1", TRIAL)
    wait_until(lambda: "are restored" in machines.run("1", RESTORE)[1], "the backup is restored")
    assert machines.run("1", RESTORE.splitlines()[1])[1].split() == ["hello"]
    refused = machines.run("2", "redis-cli -h 10.0.0.1 -p 7379 --tls --insecure get greeting")
    assert "NOAUTH" in refused[1]
