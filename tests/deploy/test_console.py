"""The console, in a real browser, while a cluster changes."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from eraft import __version__
from eraft._impl import hashing
from tests.cli.local import eraft, wait_until
from tests.cluster.nodes import Cluster, running
from tests.deploy.browser import CHROMIUM, Browser
from tests.jobs.dead import set_aside

pytestmark = pytest.mark.system


WIDTHS = (390, 1024, 1400, 2500)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(
        tmp_path_factory.mktemp("console") / "cluster", "--nodes", 3, "--groups", 2, "--replicas", 3
    ) as cluster:
        yield cluster


@pytest.fixture
def browser(cluster: Cluster, tmp_path: Path) -> Iterator[Browser]:
    """The page of n1."""
    with Browser(tmp_path) as browser:
        browser.open(f"http://{cluster.node('n1')['http']}/")
        yield browser


def shows(browser: Browser, *texts: str) -> None:
    wait_until(lambda: all(text in browser.text for text in texts), f"the page shows {texts}")


def values(browser: Browser, selector: str, field: str = "textContent") -> list[str]:
    return list(
        browser.ask(f"[...document.querySelectorAll('{selector}')].map((it) => it.{field})")
    )


def fits(browser: Browser) -> bool:
    """Whether nothing is cut at the right edge, whatever the width."""
    for width in WIDTHS:
        browser.resize(width)
        wait_until(lambda: browser.ask("innerWidth") == width, "the window has its width")  # noqa: B023
        widest = browser.ask(
            "Math.max(...[...document.querySelectorAll('main *')]"
            ".filter((it) => it.checkVisibility() && !it.closest('thead'))"
            ".map((it) => it.getBoundingClientRect().right))"
        )
        if widest > width:
            return False
    return True


def with_change(browser: Browser, change: str) -> str:
    """Return the text of the page after a change of `it`, a copy of the node's last answer."""
    script = f"const it = structuredClone(last); {change}; show(it); document.body.innerText"
    return str(browser.ask(f"{{ {script} }}"))


def check_names_are_text(browser: Browser) -> None:
    name = "<img src=x>`<b>`"
    change = f"it.headline = it.nodes[1].machine = it.nodes[1].zone = {json.dumps(name)}"
    assert with_change(browser, change).count(name) == 3


def check_the_metaserver_counts_apart(browser: Browser) -> None:
    text = with_change(browser, "it.groups.forEach((group) => { group.leader = 1 })")
    assert "2 groups, metaserver" in text


def check_databases_are_shown(browser: Browser) -> None:
    text = with_change(browser, "it.mode = 'standalone'; it.groups[1].databases = [0, 4, 13]")
    assert all(it in text for it in ("Databases", "0, 4, 13"))


def check_a_healthy_archive_is_shown(browser: Browser) -> None:
    assert "archived up to" not in browser.text
    moment = "new Date(2020, 0, 31, 14, 5, 12).getTime()"
    text = with_change(browser, f"it.archive = {{ archived_ms: {moment} }}")
    assert "archived up to Jan 31, 2020, 14:05:12" in text


def check_queues_are_shown(cluster: Cluster, browser: Browser) -> None:
    name, payload = "<img src=x>" + "x" * 200, "<img src=x onerror=alert(1)>" + "y" * 300
    with cluster.client() as client:
        client.rpush(name, *range(1234))
        for number in range(60):
            client.xadd("events", {"number": number, "text": payload * (number == 55)})
        client.xgroup_create("events", "readers", 0)
    shows(browser, name, "1,234", "events/readers", "Full in")
    assert "no worker for 1 min 5\xa0s" in with_change(browser, "it.job_queues[0].stuck_s = 65")
    abandoned = "Object.assign(it.job_queues[0], {stuck_s: 65, abandoned: 3, abandoned_s: 65})"
    assert "3 abandoned for 1 min 5\xa0s" in with_change(browser, abandoned)
    assert "may not read" in with_change(browser, "it.job_queues[0].name = null")
    shows(browser, "events/readers")
    browser.open(values(browser, "#queues a", "href")[0])  # at the queue's leader
    shows(browser, "Jobs in events/readers", "50 of 60 jobs")
    check_the_backlog_is_charted(browser)
    check_a_job_has_its_details(browser)
    browser.ask("$('look-more').click()")
    shows(browser, "60 of 60 jobs")
    browser.ask("$('look-text').value = 'onerror'; $('look-form').requestSubmit()")
    shows(browser, "Found 1 in 60 jobs", payload)
    assert (browser.ask("document.images.length"), fits(browser)) == (0, True)
    with cluster.client() as client:
        # After a minute, a queue without a worker would take the headline.
        client.delete(name, "events")
    browser.open(f"http://{cluster.node('n1')['http']}/")
    shows(browser, "as node 1 sees it")


def check_the_backlog_is_charted(browser: Browser) -> None:
    shows(browser, "60 waiting, at most 60")
    change = "it.job_queues.forEach((queue) => { queue.backlog = [0, 7000, null, 5] })"
    line = "document.querySelector('.backlog path:last-child').getAttribute('d')"
    script = f"const it = structuredClone(last); {change}; show(it); {line}"
    assert browser.ask(f"{{ {script} }}").count("M") == 2  # the gap parts the line


def check_a_job_has_its_details(browser: Browser) -> None:
    details = {"attempts": 3, "retries_left": 1, "error": "<img src=x>"}
    item = f"jobItem({{ ...look.jobs.get(0), ...{json.dumps(details)} }}).textContent"
    assert re.search(r"created .*\d · 3 attempts · 1 retry left<img src=x>", browser.ask(item))


def check_dead_jobs_are_shown(cluster: Cluster, browser: Browser) -> None:
    commands = set_aside(b"<i>gone", b"<img src=x>", standalone=False)
    with cluster.client() as client:
        for name, *args in commands:
            client.execute_command(name.decode(), *args)
        shows(browser, "1 job was set aside", 'Queue "<i>gone" has 1 dead job.')
        (link,) = (it for it in values(browser, "#queues a", "href") if "state=dead" in it)
        browser.open(link)
        shows(browser, "1 of 1 jobs", "<img src=x>", "after 10 returns: workers died or hung up")
        assert (browser.ask("document.images.length"), fits(browser)) == (0, True)
        client.delete(*(key for _, key, *_ in commands))
    browser.open(f"http://{cluster.node('n1')['http']}/")
    shows(browser, "Everything is served")


def check_an_axis_has_one_unit(browser: Browser) -> None:
    assert browser.ask("labels(axis([9000]))") == ["0", "2.5k", "5k", "7.5k", "10k"]
    assert browser.ask("labels(axis([2e4, 1e6], true), true)") == ["10 ms", "100 ms", "1,000 ms"]


def check_a_time_has_its_date_and_year_where_they_differ(browser: Browser) -> None:
    shown = "time(+new Date('{}T12:00'), +new Date('2027-03-05T18:00')).textContent"
    assert browser.ask(shown.format("2027-03-05")) == "12:00:00"
    assert browser.ask(shown.format("2027-01-05")) == "Jan 5, 12:00:00"
    assert browser.ask(shown.format("2026-03-05")) == "Mar 5, 2026, 12:00:00"


def check_upgrades_are_told(browser: Browser) -> None:
    assert "eraft upgrade" not in browser.text
    assert "different versions" in with_change(browser, "it.nodes[1].version = '9.0'")
    assert "formats 9" in with_change(browser, "it.nodes[1].protocol = 9")
    assert "All nodes know newer formats" in with_change(browser, "it.protocol = 1")


def check_links_use_tls_where_needed(browser: Browser) -> None:
    scheme = "link({{ http: 'h:1', encrypts: true }}, {{ node: 1, nodes: [{}] }}).protocol"
    assert browser.ask(scheme.format("{ id: 1, encrypts: false }")) == "https:"
    assert browser.ask(scheme.format("{ id: 1, encrypts: true }")) == "http:"


@pytest.mark.skipif(CHROMIUM is None, reason="needs chromium")
def test_an_operator_sees_what_is_served_and_what_to_do(cluster: Cluster, browser: Browser) -> None:
    counts = "3 of 3 nodes up, 2 of 2 groups led, metaserver led"
    shows(browser, "Everything is served", counts, "busiest second")
    assert fits(browser)
    # One test, as the starts of a cluster and a browser take most of the time.
    check_names_are_text(browser)
    check_the_metaserver_counts_apart(browser)
    check_databases_are_shown(browser)
    check_a_healthy_archive_is_shown(browser)
    check_dead_jobs_are_shown(cluster, browser)
    check_queues_are_shown(cluster, browser)
    check_an_axis_has_one_unit(browser)
    check_a_time_has_its_date_and_year_where_they_differ(browser)
    check_upgrades_are_told(browser)
    check_links_use_tls_where_needed(browser)
    with cluster.client() as client:
        for key in [key for key in map(str, range(9999)) if hashing.bucket_of(key.encode()) < 256]:
            client.set(key, bytes(50_000))
    cluster.do("kill", "n3")
    meta = ("--node", cluster.node("n1")["admin"])
    assert eraft("meta", "rate", 1000, *meta).returncode == 0
    assert eraft("meta", "move", 2, "0-255", *meta).returncode == 0
    shows(browser, "Everything is served", "Node 3 cannot be reached.", "no answer since")
    shows(browser, "0 of 256 have moved", "buckets 0–255: group 1 → 2")
    shows(browser, cluster.node("n3")["client"], __version__)
    assert values(browser, "#groups td:nth-last-child(-n + 2)") == ["nodes 1, 2", "node 3"] * 3
    assert fits(browser)

    cluster.do("kill", "n2")
    shows(browser, "No key is served", "Start nodes 2 and 3 again.", "Buckets 0–16383")
    assert "eraft recover" not in browser.text
    shows(browser, "Node 3 stopped answering and is not back", "another node: node 2, node 3")
    assert "could not be reached" not in browser.text
    pages = [f"http://{cluster.node(name)['http']}/" for name in ("n2", "n3")]
    assert values(browser, "#problems a", "href") == pages

    cluster.do("restart", "n2")
    shows(browser, "Everything is served", "Groups 1 and 2 were not served", "Node 2 could not be")
    cluster.do("kill", "n1")
    shows(browser, "Node 1, which serves this page, does not answer.", "Look at node 2")
