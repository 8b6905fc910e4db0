"""The check that an archive restores to what its cluster has."""

from __future__ import annotations

import shutil
from contextlib import suppress
from typing import Any

from redis import Redis, RedisError

from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS
from eraft.tools.archive.contents import Archive, Unrestorable
from eraft.tools.archive.stores import open_store
from eraft.tools.times import now_ms
from tests.chaos.operating.application import Address, Application, connect
from tests.chaos.operating.site import Site
from tests.cli.local import Local, wait_until
from tests.cluster.archives import ok

_READS = {
    b"string": Redis.get,
    b"set": Redis.smembers,
    b"list": lambda client, key: client.lrange(key, 0, -1),
    b"none": lambda *_: None,
}


def contents(client: Redis) -> dict[str, Any]:
    """Return the keys, the users, the functions and the settings of a cluster."""
    return {
        **{f"key {key!r}": _READS[client.type(key)](client, key) for key in client.keys("*")},
        "users": sorted(client.acl_list()),
        "functions": client.function_list(withcode=True),
        **client.config_get(*CLUSTER_SETTINGS),
    }


def check_restore(site: Site, application: Application) -> None:
    """Restore the archive's last moment into a new cluster, and compare. No job may be flowing."""
    place = site.directory / "restored"
    place.mkdir()
    expected = wait_until(lambda: _extract(site, application), "the cluster is at rest")
    assert {*map(int, expected["key b'done'"])} >= application.acknowledged, "a result is lost"
    cluster = Local(place / "cluster")
    try:
        shape = ("--mode", "standalone", "--nodes", 1, "--replicas", 1, "--groups", 1)
        ok("cluster", "start", "--dir", cluster.directory, *shape)
        ok("backup", "restore", place / "backup", "--dir", cluster.directory)
        with Redis.from_url(f"redis://{cluster.node('n1')['client']}") as client:
            found = contents(client)
    finally:
        cluster.end()
    # The last release does not know the newest settings.
    names = {*expected, *(it for it in found if it.startswith("key"))}
    wrong = {it: (expected.get(it), found.get(it)) for it in names}
    wrong = {name: both for name, both in wrong.items() if both[0] != both[1]}
    assert not wrong, f"the cluster and its restored archive differ: {str(wrong)[:2000]}"
    shutil.rmtree(place)


def _extract(site: Site, application: Application) -> dict[str, Any] | None:
    """Make a backup from the archive; return the cluster's contents if they have not changed.

    They can, as a job returns seconds after the death of its node.
    """
    # A backup has a job in its queue until its pop is confirmed, and the cluster does not.
    wait_until(lambda: _are_pops_confirmed(site), "all pops are confirmed, or taken back")
    before = application.served(contents)
    asked_ms = now_ms()
    revision = max(it.get("users_revision", 0) for it in site.status()["nodes"])
    wait_until(lambda: _has(site, asked_ms, revision), "the archive has this moment and its users")
    backup = site.directory / "restored/backup"
    shutil.rmtree(backup, ignore_errors=True)
    runs = application.runs
    ok("archive", "extract", site.archive, backup, "--latest")
    is_same = application.served(contents) == before and runs == application.runs
    return before if is_same else None


def _are_pops_confirmed(site: Site) -> bool:
    """Ask all nodes, because each one counts the pops of the groups that it leads."""
    with suppress(RedisError):
        addresses = [address for machine in site.running for address in machine.clients]
        return not any(map(_count_unconfirmed_pops, addresses))
    return False


def _count_unconfirmed_pops(address: Address) -> int:
    with connect(address) as client:
        return client.info("clients")["tickets_undelivered"]


def _has(site: Site, time_ms: int, revision: int) -> bool:
    """Return whether the archive has a moment, and a revision of the users, which may lag."""
    assert site.archiver.is_running, "the archiver has exited"
    with suppress(Unrestorable):
        archive = Archive(open_store(str(site.archive)))
        latest_ms = archive.newest.archived_ms
        accounts = archive.accounts(latest_ms)
        return latest_ms >= time_ms and accounts is not None and accounts.revision >= revision
    return False
