"""Each alert leads to a runbook, and all runbooks have the same form."""

import re

from tests.docs.pages import ROOT
from tests.docs.runbooks import RUNBOOKS

INDEX = (RUNBOOKS / "README.md").read_text()
RULES = (ROOT / "deploy/alerts.yml").read_text().split("- alert: ")[1:]
FORM = [
    "What it means",
    "What clients notice",
    "Find the cause",
    "Fix it",
    "Check that it is over",
]


def test_each_alert_has_a_runbook_that_names_it_and_a_row_in_the_index() -> None:
    assert RULES
    for rule in RULES:
        alert = rule.split()[0]
        found = re.search(r"severity: (\w+).*runbook: docs/runbooks/(\S+)", rule, re.DOTALL)
        assert found, f"{alert} has no runbook"
        severity, page = found.groups()
        assert f"`{alert}`" in (RUNBOOKS / page).read_text()
        assert re.search(rf"\| `{alert}` \| {severity} \| \[.*\]\({page}\)", INDEX), alert


def test_each_runbook_has_the_same_sections_and_is_in_the_index() -> None:
    for page in {*RUNBOOKS.glob("*.md")} - {RUNBOOKS / "README.md"}:
        headings = re.findall("^## (.*)", page.read_text(), re.MULTILINE)
        assert headings[: len(FORM)] == FORM, page.name
        assert f"]({page.name})" in INDEX
