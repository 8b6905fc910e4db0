"""The manual describes the product instead of its history."""

import re

from tests.docs.pages import DOCS, PAGES, blocks

REQUIRED_READING = ("start", "move", "guides", "guarantees", "deploy", "operate")


def pages(*parts):
    return [page for part in parts for page in (DOCS / part).glob("*.md")]


def saying(pattern, among):
    return [page.name for page in among if re.search(pattern, page.read_text())]


def test_only_the_table_of_releases_names_their_commits():
    commits = re.findall(r"\| `([0-9a-f]{7,8})` \|", (DOCS / "reference/releases.md").read_text())
    assert saying("|".join(commits), PAGES) == ["releases.md"]


def test_pages_for_operators_name_no_tests():
    assert not saying(r"\btests/\w", pages(*REQUIRED_READING, "runbooks"))


def test_sample_output_in_runbooks_names_no_version():
    for page in pages("runbooks"):
        shown = "".join(blocks(page, "console|text"))
        assert not re.search(r"(?<![\d.])0\.\d+\.\d+", shown), page.name
