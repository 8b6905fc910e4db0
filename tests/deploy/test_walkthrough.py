"""The recipes for three machines, followed to the letter; for systemd see `test_service.py`."""

from __future__ import annotations

import json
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
    COMPANY,
    LOGIN,
    METRICS,
    RESTORE,
    SETTINGS,
    STATUS,
    TRIAL,
    UP,
    URL,
    USER,
)
from tests.docs.pages import blocks
from tests.net.tls.company import Company

pytestmark = [
    pytest.mark.system,
    real,
    pytest.mark.skipif(shutil.which("redis-cli") is None, reason="redis-cli is not installed"),
    pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not installed"),
]

HOSTS = ("1", "2", "3")
CLIENT_CLASSES = {"standalone": "Redis", "cluster": "RedisCluster"}
APPLICATION = """
import redis
app = redis.{client_class}.from_url("{url}", decode_responses=True)
print(app.get("greeting"))
try:
    app.flushall()
except redis.exceptions.NoPermissionError:
    print("NOPERM")
"""
"""What an application does as its user."""


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with connected(tmp_path, [*HOSTS, "4", "laptop"]) as machines:
        yield machines


def in_mode(mode: str, block: str) -> str:
    """Change a block as the page says for cluster mode."""
    if mode == "standalone":
        return block
    block = block.replace("\nmachine = ", '\nmode = "cluster"\nmachine = ')
    block = block.replace(" --mode standalone", "").replace("eraft up ", "eraft up --mode cluster ")
    return block.replace("redis-cli", "redis-cli -c")


def deploy(machines: Machines, settings: str) -> None:
    for host in (*HOSTS, "4"):
        machines.do(host, "true")  # makes its files
    machines.do("laptop", CERTS)
    for host in HOSTS:
        machines.do(host, settings.replace("N=1", f"N={host}"))
        machines.serve(host, UP)
    wait_until(lambda: machines.run("1", STATUS)[0] == 0, f"it serves\n{machines.logs()}")


@pytest.mark.parametrize("mode", CLIENT_CLASSES)
def test_the_pages_end_with_a_safe_cluster_and_a_backup(machines: Machines, mode: str) -> None:
    deploy(machines, in_mode(mode, SETTINGS))
    assert json.loads(machines.do("1", LOGIN + "eraft status --json"))["mode"] == mode
    await_no_alarms(lambda: machines.do("1", STATUS))
    assert machines.do("2", in_mode(mode, CLIENTS)).split() == ["OK", "hello"]
    password = CLIENTS.splitlines()[0] + "\n"
    assert machines.do("1", password + USER).split() == ["OK"]
    application = APPLICATION.format(client_class=CLIENT_CLASSES[mode], url=URL.strip())
    assert machines.do("2", f"{sys.executable} -c '{application}'").split() == ["hello", "NOPERM"]
    assert "eraft_groups_led" in machines.do("3", METRICS)
    assert "1 key from " in machines.do("1", LOGIN + BACKUP)
    machines.serve("1", in_mode(mode, TRIAL))
    wait_until(lambda: "was restored" in machines.run("1", RESTORE)[1], "the backup is restored")
    assert machines.run("1", RESTORE.splitlines()[1])[1].split() == ["hello"]
    refused = machines.run("2", "redis-cli -h 10.0.0.1 -p 7379 --tls --insecure get greeting")
    assert "NOAUTH" in refused[1]


def test_clients_need_only_the_companys_ca_and_operators_only_the_clusters(
    machines: Machines, tmp_path: Path
) -> None:
    company = Company(tmp_path / "company")
    company.issue(host="10.0.0.2")
    copy = f"cp {company.cert} {company.key} /etc/eraft/\n"
    deploy(machines, SETTINGS + "echo 'nodes = 1' >>/etc/eraft/eraft.toml\n" + COMPANY + copy)
    password, write, _ = CLIENTS.replace("/etc/eraft/ca.crt", str(company.ca)).splitlines()
    assert machines.do("3", f"{password}\n{write}").split() == ["OK"]
    assert "verify failed" in machines.run("3", CLIENTS)[1]
    machines.do("1", LOGIN + "eraft --password-file /etc/eraft/password bench --requests 100")

    company.issue(host="10.0.0.2", days=5)
    machines.do("2", copy)
    wait_until(lambda: "client_tls_cert expires on" in machines.do("1", STATUS), "status warns")


def test_the_page_on_machines_adds_drains_replaces_and_removes_them(machines: Machines) -> None:
    drain, certify, balance, replace, remove, move = blocks("operate/machines.md")
    settings = SETTINGS + "echo 'nodes = 1' >>/etc/eraft/eraft.toml"
    deploy(machines, settings)
    machines.do("2", CLIENTS)

    def replicas() -> dict[str, int]:
        rows = json.loads(machines.do("1", LOGIN + "eraft machine list --json"))
        return {row["machine"]: row["replicas"] for row in rows}

    def start(host: str) -> None:
        files = f"certs/ca.crt certs/m{host}.crt certs/m{host}.key"
        machines.do("laptop", f"scp {files} root@10.0.0.{host}:/etc/eraft/")
        listed = settings.replace("m3=10.0.0.3", "m3=10.0.0.3,m4=10.0.0.4")
        machines.do(host, listed.replace("N=1", f"N={host}"))
        machines.serve(host, UP)

    machines.do("laptop", certify)
    start("4")
    wait_until(lambda: "m4" in replicas(), "m4 has joined")
    machines.do("1", LOGIN + balance)
    assert replicas()["m4"] > 0
    machines.do("1", LOGIN + move)

    machines.lose("2")
    machines.do("2", "true")
    start("2")
    wait_until(lambda: replace.strip() in machines.logs(), "m2 waits")
    machines.do("1", LOGIN + replace)
    assert replicas()["m2"] > 0
    machines.do("1", LOGIN + drain)
    assert replicas()["m2"] == 0
    machines.do("1", LOGIN + remove)
    assert set(replicas()) == {"m1", "m3", "m4"}
    password, _, read = CLIENTS.splitlines()
    assert machines.do("1", f"{password}\n{read}").split() == ["hello"]
