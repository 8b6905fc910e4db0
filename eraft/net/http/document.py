"""Self-contained HTML documents, for the console and the lessons."""

from pathlib import Path

POLICY = (
    "default-src 'none'; connect-src 'self'; style-src 'unsafe-inline'; script-src 'unsafe-inline';"
    " frame-ancestors 'none'"
)
"""The Content-Security-Policy of a self-contained page, which may ask only its own server."""

ELEMENTS = Path(__file__).with_name("console") / "elements.js"
"""The script that all pages share."""


def assemble(page: Path, *parts: Path) -> bytes:
    """Return a page in which each comment that names a part, `/* style.css */`, is that file."""
    text = page.read_text()
    for part in parts:
        text = text.replace(f"/* {part.name} */", part.read_text())
    return text.encode()
