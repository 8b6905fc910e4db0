"""The jobs that Sidekiq's fetch class holds, and the hints of `eraft queues`."""

import dataclasses
import json

import pytest

from eraft.cli.queues import hints
from eraft.jobs.libraries import LIBRARIES
from eraft.tools.cluster_client.admin import encode
from tests.docs.pages import DOCS
from tests.jobs.payloads import sidekiq
from tests.node.monitoring.site import Site

pytestmark = [pytest.mark.slow, pytest.mark.ci]


@pytest.fixture
def site() -> Site:
    site = Site()
    site.do("SADD queues mail other", "SET stat:processed 1")
    return site


def start(site: Site, process: str, *, age_s: int = 10, busy: int = 0) -> None:
    info = json.dumps({"queues": ["mail"], "started_at": 1000.5})
    fields = "info", info, "busy", busy, "beat", str(1000.5 + age_s)
    site.do(f"SADD processes {process}", encode("HSET", process, *fields))


def hold(site: Site, process: str, queue: str, *numbers: int) -> None:
    key = f"eraft:working|{process}|{queue}"
    site.do(f"ZADD eraft:working 1 {key}", *(encode("LPUSH", key, sidekiq(n)) for n in numbers))


def search(site: Site, queue: str, state: str, text: str = "", **who) -> tuple[list[str], dict]:
    texts, cursor = [], ""
    while cursor is not None:
        page = site.admin("JOBS", 0, "sidekiq", queue, state, text, cursor, **who)
        texts += [it["text"] for it in page["jobs"]]
        cursor = page["cursor"]
        site.do("ZINCRBY eraft:working 1 eraft:working|p00|mail")  # as a heartbeat does
    return texts, page


def advice(site: Site, nodes: int = 3) -> str:
    site.queues()
    return "\n".join(hints.find(site.page(), standalone=True, nodes=nodes))


def test_held_jobs_are_listed_and_found_once_under_their_queue(site: Site) -> None:
    for number in range(60):
        hold(site, f"p{number:02}", "mail", number, 100 + number)
    hold(site, "p00", "other", 777)
    site.do("ZADD eraft:working 1 junk")
    assert {name: it["active"] for name, it in site.queues().items()} == {
        "mail": 120,
        "other": 1,
        "*": 121,
    }
    texts, page = search(site, "mail", "active")
    assert sorted(texts) == sorted(f"[{it + n}]" for n in range(60) for it in (0, 100))
    assert (page["total"], page["omits_active"]) == (120, False)
    assert search(site, "mail", "", "[159]")[0] == ["[159]"]
    assert [search(site, it, "", "777")[0] for it in ("mail", "*")] == [[], ["[777]"]]


def test_of_several_lists_the_one_of_a_wrong_type_is_named(site: Site) -> None:
    hold(site, "p00", "mail", 1)
    hold(site, "p01", "mail", 2)
    site.queues()
    site.do("SET eraft:working|p01|mail text")
    error = site.admin("JOBS", 0, "sidekiq", "mail", "active", "", "")
    assert 'key "eraft:working|p01|mail"' in error


def test_a_worker_without_the_class_adds_to_the_sum_and_cannot_be_searched(site: Site) -> None:
    start(site, "with", busy=2)
    hold(site, "with", "mail", 1, 2)
    start(site, "without", busy=3)
    assert site.queues()["*"]["active"] == 5
    texts, page = search(site, "mail", "active")
    assert (texts, page["omits_active"]) == (["[1]", "[2]"], True)


def test_a_user_with_only_sidekiq_s_keys_can_still_search(site: Site) -> None:
    hold(site, "p00", "mail", 1)
    site.do("ACL SETUSER narrow on nopass +@all ~queue:* ~schedule ~retry ~dead")
    site.do(encode("LPUSH", "queue:mail", sidekiq(1, 2)))
    site.queues()
    texts, page = search(site, "mail", "", "[1", user="narrow")
    assert (texts, page["omits_active"]) == (["[1,2]"], True)


def test_only_a_settled_worker_without_working_lists_gets_the_hint(site: Site) -> None:
    start(site, "with")
    hold(site, "with", "mail")
    start(site, "new", age_s=0)
    assert "fetch class" not in advice(site)
    start(site, "new")
    assert advice(site).count("Sidekiq runs in db0 without eraft's fetch class") == 1
    site.do("DEL new")
    assert "fetch class" not in advice(site)


def test_the_nodes_without_patience_are_named_if_a_library_needs_it() -> None:
    site = Site()
    site.do("SADD asynq:queues a")
    assert advice(site) == ""
    site.do("SADD rq:queues rq:queue:r")
    for node_id, expected in (1, "on nodes 2 and 3, so workers of rq"), (2, "on node 3,"):
        node = site.world.nodes[node_id]
        node.options = dataclasses.replace(node.options, patience_s=60)
        assert expected in advice(site)
    assert advice(site, nodes=1) == ""
    site.world.nodes[3].options = node.options
    assert advice(site) == ""


def test_the_hint_is_for_the_libraries_whose_guides_ask_for_patience() -> None:
    guides = {it.stem for it in (DOCS / "guides").glob("*.md") if "patience_s" in it.read_text()}
    assert guides & LIBRARIES.keys() == hints.NEED_PATIENCE
