"""The files and headings that the documentation refers to exist."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *sorted((ROOT / "docs").rglob("*.md"))]
FOLDERS = ("bench", "eraft", "examples", "tests")
FILES = [f"/{path.relative_to(ROOT)}" for it in FOLDERS for path in (ROOT / it).rglob("*.py*")]


def headings(page: Path) -> set[str]:
    """Return the names by which links can refer to the headings of a page."""
    found = re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in found}


@pytest.mark.parametrize("page", PAGES, ids=[page.name for page in PAGES])
def test_a_page_names_files_that_exist(page: Path) -> None:
    named = set(re.findall(r"`([\w/]+\.pyx?)`", page.read_text()))
    assert not [name for name in named if not any(file.endswith(f"/{name}") for file in FILES)]


@pytest.mark.parametrize("page", PAGES, ids=[page.name for page in PAGES])
def test_a_page_links_to_headings_that_exist(page: Path) -> None:
    links = re.findall(r"\]\(([\w./-]*)#([\w-]+)\)", page.read_text())
    assert not [
        (to, name) for to, name in links if name not in headings(page.parent / (to or page))
    ]
