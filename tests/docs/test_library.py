"""docs/library shows what the examples are, and its snippets do what they say."""

from __future__ import annotations

import doctest
import inspect

import pytest

import eraft.raft
from eraft import host, objects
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
    assert any("\n" + block in "\n" + path.read_text() for path in EXAMPLES)


@pytest.mark.parametrize(
    ("name", "page"),
    [
        ("locked_dict.py", "README.md"),
        ("locked_dict.py", "comparison.md"),
        ("scheduler.py", "programs.md"),
        ("scheduler.py", "comparison.md"),
        ("hello.py", "host.md"),
    ],
)
def test_a_page_has_the_whole_program(name, page):
    source = (ROOT / "examples" / name).read_text()
    program = source[source.index("import ") :]
    assert program in blocks(f"library/{page}", "python")


@pytest.mark.parametrize("session", SESSIONS)
def test_sessions_answer_as_shown(session):
    test = doctest.DocTestParser().get_doctest(session, {}, "library.md", None, None)
    result = doctest.DocTestRunner().run(test)
    assert result.attempted
    assert not result.failed


@pytest.mark.parametrize(
    ("name", "max_lines"), [("locked_dict.py", 16), ("scheduler.py", 30), ("counter.py", 99)]
)
def test_programs_are_short(name, max_lines):
    lines = (ROOT / "examples" / name).read_text().splitlines()
    assert len([it for it in lines if it]) <= max_lines


def public():
    for module in (eraft.raft, host, objects, quorum, confchange):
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
