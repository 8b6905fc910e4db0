"""The files, pages and commands that the manual and the messages name exist.

`make docs` checks the links between pages.
"""

import re
import shlex
from pathlib import Path

import pytest

from eraft.cli.main import build_parser
from tests.docs.pages import DOCS, PAGES, ROOT, blocks, script

FOLDERS = ("bench", "ci", "eraft", "examples", "tests")
FILES = [f"/{path.relative_to(ROOT)}" for it in FOLDERS for path in (ROOT / it).rglob("*.py*")]
SOURCE_SUFFIXES = {".py", ".pyx", ".js", ".html", ".yml", ".yaml", ".json", ".service", ".txt"}
each_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))


@pytest.mark.slow
@each_page
def test_a_page_names_files_that_exist(page: Path) -> None:
    named = set(re.findall(r"`([\w/]+\.pyx?)`", page.read_text()))
    assert not [name for name in named if not any(file.endswith(f"/{name}") for file in FILES)]


def test_messages_alerts_and_comments_name_pages_that_exist() -> None:
    files = [path for it in ("bench", "deploy", "eraft") for path in (ROOT / it).rglob("*")]
    named = {
        name
        for file in files
        if file.suffix in SOURCE_SUFFIXES
        for name in re.findall(r"docs/[\w/-]+\.md", file.read_text())
    }
    assert "docs/runbooks/stuck-group.md" in named
    assert not [name for name in named if not (ROOT / name).exists()]


def test_the_contents_list_every_page_once() -> None:
    listed = re.findall(r"(?m)^- \[.+?\]\((.+?)\)", (DOCS / "README.md").read_text())
    pages = [str(page.relative_to(DOCS)) for page in DOCS.glob("*/*.md")]
    assert sorted(link for link in listed if not link.startswith("..")) == sorted(pages)


def test_the_contents_part_the_pages_of_users_from_those_of_contributors() -> None:
    _, users, contributors = (DOCS / "README.md").read_text().split("\n## ")
    assert re.findall(r"\(internals/(.+?)\)", users) == ["benchmarks.md"]
    assert set(re.findall(r"\]\(([\w.]+)/", contributors)) == {"..", "internals"}


def test_every_command_in_the_manual_has_flags_that_eraft_knows(capsys, monkeypatch) -> None:
    monkeypatch.setenv("ERAFT_NODE", "10.0.0.1:26379")
    parser, refused = build_parser(), []
    scripts = "".join(script(block) for page in PAGES for block in blocks(page, "sh|console"))
    commands = re.findall(r'(?m)^ *eraft ((?:".*?"|[^#|>;&\n])*)', scripts.replace("\\\n", ""))
    for command in commands:
        try:
            parser.parse_args(shlex.split(command.replace("$N", "1")))
        except SystemExit as end:
            if end.code:
                refused.append((command, capsys.readouterr().err.splitlines()[-1]))
    assert len(commands) > 50
    assert not refused
