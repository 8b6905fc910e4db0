"""The pages of the manual, and their blocks of code."""

import re
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PAGES = [*sorted(ROOT.glob("*.md")), *sorted(DOCS.rglob("*.md"))]


def blocks(page: str | Path, language: str = "sh") -> list[str]:
    """Return the blocks of code of a page below docs/. `language` is a regular expression."""
    pattern = rf"(?ms)^ *```(?:{language})\n(.*?)^ *```$"
    return [textwrap.dedent(block) for block in re.findall(pattern, (DOCS / page).read_text())]


def script(block: str) -> str:
    """Return the commands of a block, without the prompts and the output of a transcript."""
    if not block.startswith("$ "):
        return block
    return "".join(re.findall(r"(?m)^\$ ((?:.*\\\n)*.*\n)", block))
