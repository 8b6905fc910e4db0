"""The pages of the manual, and their blocks of code."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PAGES = [*sorted(ROOT.glob("*.md")), *sorted(DOCS.rglob("*.md"))]


def blocks(page: str | Path, language: str = "sh") -> list[str]:
    """Return the blocks of code of a page below docs/."""
    return blocks_in((DOCS / page).read_text(), language)


def blocks_in(text: str, language: str) -> list[str]:
    """Return the blocks of code in Markdown. `language` is a regular expression."""
    found = re.findall(rf"(?ms)^( *)```(?:{language})\n(.*?)^ *```$", text)
    # A block within a list loses the list's indentation, and keeps its own.
    return [re.sub(rf"(?m)^{indent}", "", block) for indent, block in found]


def script(block: str) -> str:
    """Return the commands of a block, without the prompts and the output of a transcript."""
    if not block.startswith("$ "):
        return block
    return "".join(re.findall(r"(?m)^\$ ((?:.*\\\n)*.*\n)", block))
