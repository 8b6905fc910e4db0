"""docs/library shows what the examples are, and its snippets do what they say."""

from __future__ import annotations

import doctest
import inspect

import pytest

import eraft.raft
from eraft import host
from eraft._pure.log import entry_log
from eraft.raft import confchange, quorum
from tests.docs.pages import DOCS, ROOT, blocks

PAGES = [it for it in sorted(DOCS.glob("library/*.md")) if it.name != "lessons.md"]
PAGE = "".join(page.read_text() for page in PAGES)
BLOCKS = [block for page in PAGES for block in blocks(page, "python")]
SESSIONS = [block for block in BLOCKS if block.startswith(">>>")]
SHOWN = [block for block in BLOCKS if not block.startswith(">>>")]
EXAMPLES = sorted((ROOT / "examples").glob("*.py"))


def test_the_page_has_blocks_of_both_kinds():
    assert len(SHOWN) >= 5
    assert SESSIONS


@pytest.mark.parametrize("block", SHOWN, ids=lambda block: block.split("\n")[0][:40].strip())
def test_what_is_shown_is_in_an_example(block):
    assert any("\n" + block in path.read_text() for path in EXAMPLES)


@pytest.mark.parametrize(
    ("name", "page"), [("hello.py", "README.md"), ("scheduler.py", "programs.md")]
)
def test_a_page_has_the_whole_program(name, page):
    source = (ROOT / "examples" / name).read_text()
    shown = "".join(blocks(f"library/{page}", "python"))
    assert "".join(source[source.index("import asyncio") :].split()) in "".join(shown.split())


@pytest.mark.parametrize("session", SESSIONS)
def test_sessions_answer_as_shown(session):
    test = doctest.DocTestParser().get_doctest(session, {}, "library.md", None, None)
    result = doctest.DocTestRunner().run(test)
    assert result.attempted
    assert not result.failed


@pytest.mark.parametrize("name", ["counter.py", "locks.py"])
def test_programs_on_the_ready_host_are_short(name):
    assert len((ROOT / "examples" / name).read_text().splitlines()) < 100


def public():
    for module in (eraft.raft, host, quorum, confchange):
        names = getattr(module, "__all__", None) or [
            name
            for name, it in vars(module).items()
            if not name.startswith("_") and getattr(it, "__module__", "") == module.__name__
        ]
        for name in names:
            # A compiled class has its documentation in its twin.
            it = entry_log.EntryLog if name == "EntryLog" else getattr(module, name)
            yield f"{module.__name__}.{name}", it
            if inspect.isclass(it):
                for member, value in inspect.getmembers(it, inspect.isfunction):
                    if not member.startswith("_"):
                        yield f"{module.__name__}.{name}.{member}", value


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "it"), list(public()), ids=lambda it: it if type(it) is str else ""
)
def test_public_names_are_documented(name, it):
    assert inspect.getdoc(it), name
