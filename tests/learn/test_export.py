"""`eraft learn --export`: the pages that it writes, and the input that it refuses."""

import functools
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from eraft.learn import LESSONS
from tests.cli.local import eraft, wait_until
from tests.learn.reader import click, fields, now, press, visit

pytestmark = pytest.mark.slow


TEXT = "</script><!-- <b>[a|b]</b> {} & /* recorded */ é"
OWN = f"""
from eraft.learn import lesson

@lesson({TEXT!r}, {TEXT!r}, {TEXT!r}, answer={TEXT!r})
def own(world):
    world.say({TEXT!r})
"""


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("export")
    (folder / "own.py").write_text(OWN, "utf-8")
    pages = folder / "a site" / "lessons"
    result = eraft("learn", folder / "own.py", "--export", pages)
    assert result.stdout == f"wrote {len(LESSONS) + 1} lessons: open {pages}/index.html\n"
    return pages


@pytest.fixture(params=["file", "http"])
def prefix(request, pages):
    if request.param == "file":
        yield pages.as_uri()
        return
    handler = functools.partial(SimpleHTTPRequestHandler, directory=pages.parent.parent)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}/a%20site/lessons"
        server.shutdown()


@pytest.mark.ci
def test_each_lesson_has_a_page(pages):
    assert {it.stem for it in pages.iterdir()} == {*LESSONS, "own", "index"}


@pytest.mark.system
def test_a_reader_goes_from_the_index_through_a_lesson_to_the_next_and_back(browser, prefix):
    with browser.navigating():
        browser.open(f"{prefix}/index.html")
    assert "Install eraft, and run this command:\n\neraft learn" in browser.text
    with browser.navigating():
        click(browser, "document.links[0]")
    assert browser.ask("location.href") == f"{prefix}/first-write.html"
    visit(browser, f"{prefix}/first-write.html", "t=35")
    click(browser, "document.querySelector('.letter')")
    assert fields(browser)["entries"] == "2: x=1 (term 1)"
    for _ in range(3):
        press(browser, "Next")
    assert "learn that x=1 is committed" in now(browser)
    assert browser.ask("performance.getEntriesByType('resource').map((it) => it.name)") in (
        [],
        [browser.ask("location.origin") + "/favicon.ico"],
    )
    with browser.navigating():
        press(browser, "Next lesson")
    wait_until(lambda: browser.ask("document.title") == "Why a leader?", "the next lesson")
    with browser.navigating():
        click(browser, "$('all')")
    assert browser.ask("location.href") == f"{prefix}/index.html"


@pytest.mark.system
@pytest.mark.parametrize("name", ["timeout", "buckets"])
def test_a_page_offers_nothing_that_needs_a_server_and_says_how_to_get_it(browser, pages, name):
    visit(browser, (pages / f"{name}.html").as_uri(), "t=99999&do=5-stop-1")
    browser.ask("$('network').open = true; draw()")
    controls = "[...document.querySelectorAll('[data-do], #chances, #over, #timing')]"
    assert not browser.ask(f"{controls}.some((it) => it.checkVisibility())")
    assert "install eraft and run eraft learn" in browser.text
    press(browser, "Play")
    wait_until(lambda: now(browser) == "This is the end of the recording.", "the end")


@pytest.mark.system
def test_the_text_of_a_lesson_stays_text(browser, pages):
    visit(browser, (pages / "own.html").as_uri(), "")
    parts = "[$('question'), $('text'), $('exercise'), $('answer').lastChild, $('now')]"
    assert browser.ask(f"{parts}.map((it) => it.textContent)") == [TEXT] * 5
    with browser.navigating():
        click(browser, "$('all')")
    assert browser.ask("[...document.links].at(-1).textContent") == TEXT


@pytest.mark.ci
def test_an_export_replaces_its_own_pages_and_keeps_other_files(pages, tmp_path):
    (tmp_path / "index.html").write_bytes((pages / "index.html").read_bytes())
    (tmp_path / "notes.txt").write_text("mine")
    assert eraft("learn", "--export", tmp_path).returncode == 0
    assert "own.html" not in (tmp_path / "index.html").read_text()
    assert (tmp_path / "notes.txt").read_text() == "mine"


@pytest.mark.parametrize(
    ("target", "why"),
    [
        (".", "index.html is not from an earlier export"),
        ("index.html", "index.html is not a directory"),
        ("index.html/lessons", "index.html/lessons: Not a directory"),
    ],
)
def test_an_export_destroys_no_other_file(tmp_path, target, why):
    (tmp_path / "index.html").write_text("mine")
    result = eraft("learn", "--export", tmp_path / target)
    assert (result.returncode, result.stdout) == (1, "")
    assert why in result.stderr
    assert [it.read_text() for it in tmp_path.iterdir()] == ["mine"]


def test_a_lesson_cannot_take_the_place_of_the_index(tmp_path):
    (tmp_path / "own.py").write_text(OWN.replace("def own", "def index"), "utf-8")
    result = eraft("learn", tmp_path / "own.py", "--export", tmp_path / "pages")
    assert "a lesson named 'index' cannot be exported" in result.stderr
    assert not (tmp_path / "pages").exists()


@pytest.mark.parametrize(
    ("words", "why"),
    [
        (["--export="], "--export needs the name of a directory"),
        (["log"], "--export writes all lessons: leave out 'log'"),
        (["--text"], "--export cannot be combined with --text"),
    ],
)
def test_wrong_usage_writes_nothing(tmp_path, words, why):
    result = eraft("learn", "--export", tmp_path / "pages", *words)
    assert result.returncode == 2
    assert why in result.stderr
    assert not (tmp_path / "pages").exists()
