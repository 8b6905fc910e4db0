"""Bar charts: as SVG, in panels, and as text."""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil
from typing import NamedTuple
from xml.sax.saxutils import escape

WIDTH = 460
"""The width of a panel in pixels."""
_COLUMNS = 2
_LABEL = 120
_ROW = 24
_HEAD = 36
_TITLE = 44
_VALUE = 70
_CHARS = 50
_COLOURS = ("#c4453a", "#e08a3c", "#2f6fb2", "#8fb8dd", "#6b7280", "#e9bd6b")


class Panel(NamedTuple):
    """Bars with a common scale."""

    title: str
    bars: Sequence[tuple[str, float]]


def draw(title: str, panels: Sequence[Panel]) -> str:
    """Return the panels as an SVG document, in rows of two."""
    height = _HEAD + _ROW * max(len(panel.bars) for panel in panels)
    rows = -(-len(panels) // _COLUMNS)
    width = WIDTH * min(_COLUMNS, len(panels)) + 20
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{_TITLE + rows * height}"'
        ' font-family="sans-serif" font-size="12">',
        '<rect width="100%" height="100%" fill="white"/>',
        f'<text x="16" y="26" font-size="15" font-weight="bold">{escape(title)}</text>',
    ]
    for number, panel in enumerate(panels):
        left, top = WIDTH * (number % _COLUMNS) + 16, _TITLE + height * (number // _COLUMNS)
        parts += _panel(panel, left, top)
    return "\n".join((*parts, "</svg>", ""))


def _panel(panel: Panel, left: int, top: int) -> list[str]:
    maximum = max((value for _, value in panel.bars), default=0) or 1
    parts = [f'<text x="{left}" y="{top + 16}" font-weight="bold">{escape(panel.title)}</text>']
    for number, (label, value) in enumerate(panel.bars):
        y = top + _HEAD - 8 + _ROW * number
        length = (WIDTH - _LABEL - _VALUE - 16) * value / maximum
        colour = _COLOURS[number % len(_COLOURS)]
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
