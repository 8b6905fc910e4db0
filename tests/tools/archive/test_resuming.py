"""The checks of a starting archiver, with simulated nodes whose notes differ."""

import json
import threading
from contextlib import suppress

import pytest

from eraft.errors import ConfigError
from eraft.tools.archive import resuming
from eraft.tools.archive.objects import Header
from eraft.tools.archive.recording.tailer import Diverged, Tailer
from eraft.tools.archive.stores import open_store
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from tests.sim.archiving import DAY_MS
from tests.sim.commands import parse
from tests.tools.archive.site import Site

pytestmark = pytest.mark.slow


@pytest.fixture
def site(monkeypatch, tmp_path):
    """A cluster whose archive is in `./archive`. A node's id is its admin address."""
    site, lock = Site(1), threading.Lock()

    def ask(where, *command, **_):
        with lock:
            if int(where) not in site.world.nodes:
                raise admin.Unreachable(where)
            return json.loads(parse(site.world.admin(int(where), *command), 0)[0])

    monkeypatch.setattr(admin, "ask", ask)
    monkeypatch.setattr(resuming, "_OTHER_S", 0)
    monkeypatch.chdir(tmp_path)
    site.last, site.archiver.is_running = site.archive().newest, False
    for name, data in site.archiver.store.objects.items():
        (tmp_path / "archive" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "archive" / name).write_bytes(data)
    return site


def note(site, node_id, behind_ms):
    """Give a node the note that it has after a restart."""
    identity = resuming.identity("archive", site.last)
    admin.ask(node_id, "ARCHIVED", 0, site.last.archived_ms - behind_ms, 0, *identity)


def find_end(site, node_ids=(1, 2, 3)):
    nodes = Nodes({it: str(it) for it in node_ids})
    return resuming.find_end(nodes, site.world.table, "cluster", open_store("archive"), None)[0]


def test_a_node_that_was_away_for_long_is_no_clone_before_or_after_a_recovery(site):
    world = site.world
    for node_id, behind_ms in ((1, DAY_MS), (2, 0), (3, 0)):
        note(site, node_id, behind_ms)
    assert find_end(site) == site.last
    world.crash(2)
    world.crash(3)
    assert find_end(site) == site.last, "the silent nodes may know more"
    with pytest.raises(ConfigError, match="know it only up to"):
        find_end(site, [1])
    world.tick(100)
    for gid in (0, 1):
        admin.ask(1, "RECOVER", gid, "ACCEPT-DATA-LOSS")
        world.until(lambda gid=gid: world.leader(gid) == 1)
    assert find_end(site, [1]) == site.last


def test_a_newer_note_without_the_url_does_not_hide_an_empty_mount_point(site, tmp_path):
    note(site, 1, 1000)
    admin.ask(2, "ARCHIVED", 0, site.last.archived_ms, 0)
    (tmp_path / "archive").rename(tmp_path / "disk")
    with pytest.raises(ConfigError, match="is its disk mounted"):
        find_end(site)


def test_two_spellings_of_a_url_are_one_place(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    header = Header("archive", "cluster", "standalone")
    for one, other in (("./a", f"{tmp_path}/a"), ("s3://b/a/", "s3://b/a")):
        assert resuming.identity(one, header) == resuming.identity(other, header)


def test_a_take_over_allows_no_further_copy_once_entries_are_recorded():
    def fetch_from(world):
        conversation, reply = tailer.fetch(), None
        with suppress(StopIteration):
            while True:
                reply, _ = parse(world.admin(1, *conversation.send(reply)), 0)

    site, clone = Site(1, nodes=1), Site(1, nodes=1)
    site.archiver.is_running = False
    tailer = Tailer(1, site.archiver.recorder, DAY_MS, site.archiver.now_ms)
    tailer.takes_over = True
    for _ in range(2):  # the first fetch only compares the logs
        site.ask("INCR n")
        fetch_from(site.world)
    tailer.on_disconnected()
    with pytest.raises(Diverged):
        fetch_from(clone.world)
