"""Writes the manual's tables of settings and of metrics from their declarations.

Usage: python -m tests.docs.tables
"""

from collections.abc import Iterator
from pathlib import Path

from eraft.cli.node_settings import DEFAULTS, HELP, KINDS, NUMBERS
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.monitoring.metrics import families
from eraft.node.options import SETTINGS
from tests.sim.opening import opened

DOCS = Path(__file__).parents[2] / "docs"
MARK = "<!-- This table is made by `python -m tests.docs.tables` from the declarations. -->\n\n"


def settings() -> Iterator[str]:
    yield from ("| key | default | values | meaning |", "|-|-|-|-|")
    for name in sorted(SETTINGS):
        default = str(DEFAULTS[name]).lower() if KINDS[name] is bool else DEFAULTS[name]
        redis = SETTINGS[name].redis.decode()
        meaning = f"{HELP[name]}; `{redis}` in CONFIG GET" if redis else HELP[name]
        yield f"| `{name}` | {default} | {_values(name)} | {meaning} |"


def _values(name: str) -> str:
    setting = SETTINGS[name]
    if KINDS[name] is bool:
        return "true or false"
    if name in NUMBERS:
        return f"{'0, or ' if setting.share else ''}{setting.min} to {setting.max}"
    return " or ".join(setting.choices) or setting.metavar


def metrics() -> Iterator[str]:
    yield from ("| name | type | meaning |", "|-|-|-|")
    node = opened(nodes=1).nodes[1]
    for it in families(node, Watch(node)):
        name = f"{it.name}_total" if it.type == "counter" else it.name
        kind = f"{it.type}, by `{it.label}`" if it.label else it.type
        yield f"| `{name}` | {kind} | {it.documentation} |"


TABLES = {"operations.md": settings, "metrics.md": metrics}


def page(name: str) -> str:
    """Return a page with its table made anew."""
    before, rest = (DOCS / name).read_text().split(MARK)
    return before + MARK + "\n".join(TABLES[name]()) + rest[rest.index("\n\n") :]


if __name__ == "__main__":
    for name in TABLES:
        (DOCS / name).write_text(page(name))
