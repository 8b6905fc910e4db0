"""Bar charts: as SVG, in panels, and as text."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import cycle
from math import ceil
from typing import NamedTuple
from xml.sax.saxutils import escape

WIDTH = 410
"""The width of a panel in pixels. Two fit into a README without being scaled."""
_COLUMNS = 2
# Sizes in pixels: the width of a label, and the heights of a bar's row, a panel's head and the
# chart's title. `_VALUE` is the width of the number behind a bar.
_LABEL = 130
_ROW = 24
_HEAD = 36
_TITLE = 44
_VALUE = 70
_CHARS = 50
"""The length of the longest bar of a text chart, in characters."""
_NOTE = 18
"""The height of a line of text below the panels, in pixels."""
_COLOURS = ("#3b7fc4", "#d0554a", "#e09a3c", "#8a919c", "#8fb8dd", "#5fa377")
_STYLE = (
    "<style>.page{fill:#fff} text{fill:#1f2328}"
    " @media (prefers-color-scheme:dark){.page{fill:#0d1117} text{fill:#e6edf3}}</style>"
)


class Panel(NamedTuple):
    """Bars with a common scale."""

    title: str
    bars: Sequence[tuple[str, float]]


def draw(title: str, panels: Sequence[Panel], notes: Sequence[str] = ()) -> str:
    """Return the panels as an SVG document, in rows of two, with lines of text below them."""
    labels = dict.fromkeys(label for panel in panels for label, _ in panel.bars)
    colours = dict(zip(labels, cycle(_COLOURS), strict=False))
    parts = [f'<text x="16" y="26" font-size="15" font-weight="bold">{escape(title)}</text>']
    top = _TITLE
    for first in range(0, len(panels), _COLUMNS):
        row = panels[first : first + _COLUMNS]
        for column, panel in enumerate(row):
            parts += _panel(panel, colours, WIDTH * column + 16, top)
        top += _HEAD + _ROW * max(len(panel.bars) for panel in row)
    for note in notes:
        top += _NOTE
        parts.append(f'<text x="16" y="{top - 8}" font-size="12">{escape(note)}</text>')
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH * _COLUMNS + 10}"'
        f' height="{top + 4}" font-family="sans-serif" font-size="13">'
    )
    page = '<rect class="page" width="100%" height="100%" fill="white"/>'
    return "\n".join((head, _STYLE, page, *parts, "</svg>", ""))


def _panel(panel: Panel, colours: dict[str, str], left: int, top: int) -> list[str]:
    maximum = max((value for _, value in panel.bars), default=0) or 1
    parts = [f'<text x="{left}" y="{top + 16}" font-weight="bold">{escape(panel.title)}</text>']
    for number, (label, value) in enumerate(panel.bars):
        y = top + _HEAD - 8 + _ROW * number
        length = (WIDTH - _LABEL - _VALUE - 16) * value / maximum
        colour = colours[label]
        parts += [
            f'<text x="{left}" y="{y + 12}">{escape(label)}</text>',
            f'<rect x="{left + _LABEL}" y="{y}" width="{length:.1f}" height="16" fill="{colour}"/>',
            f'<text x="{left + _LABEL + length + 5:.1f}" y="{y + 12}">{_shown(value)}</text>',
        ]
    return parts


def as_text(panel: Panel) -> list[str]:
    """Return a panel as lines for a terminal."""
    maximum = max(value for _, value in panel.bars) or 1
    width = max(len(label) for label, _ in panel.bars)
    return [
        panel.title,
        *(
            f"{label:<{width}}  {'#' * ceil(_CHARS * value / maximum)} {_shown(value)}"
            for label, value in panel.bars
        ),
    ]


def _shown(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
