"""The reference pages that follow from the code, which `make generate` writes.

A page is its template in templates/, filled in. `$name` in lower case stands for a part that the
page's module makes. `$NAME` in upper case stands for a constant of `eraft.limits`.
"""

from collections.abc import Callable
from pathlib import Path
from string import Template

from tests.docs import cli_page, commands_page, limits_page, metrics_page, settings_page

TEMPLATES = Path(__file__).with_name("templates")
REFERENCE = Path(__file__).parents[2] / "docs/reference"
PARTS: dict[str, Callable[[], dict[str, str]]] = {
    "cli.md": cli_page.parts,
    "commands.md": commands_page.parts,
    "limits.md": limits_page.parts,
    "metrics.md": metrics_page.parts,
    "settings.md": settings_page.parts,
}
NOTICE = "<!-- Do not edit: `make generate` writes this page from the code. -->"


def page(name: str) -> str:
    """Return a page as it should be."""
    template = Template((TEMPLATES / name).read_text())
    title, _, rest = template.substitute(limits_page.constants() | PARTS[name]()).partition("\n")
    return f"{title}\n\n{NOTICE}\n{rest}"


def write_all() -> None:
    """Write all pages."""
    for name in PARTS:
        (REFERENCE / name).write_text(page(name))
