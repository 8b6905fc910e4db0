"""Writes docs/reference/settings.md from the declarations of the settings and the metrics.

Usage: python -m tests.docs.reference_page
"""

from collections.abc import Iterator
from pathlib import Path

from eraft.node.monitoring import metrics
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.options import SETTINGS, Setting
from tests.sim.opening import opened

PAGE = Path(__file__).parents[2] / "docs/reference/settings.md"
TEMPLATE = """# Settings and metrics

<!-- This page is made by `python -m tests.docs.reference_page` from the declarations. -->

## Settings

[Operations](operations.md#settings) tells how to give and choose them. `H:P` is host:port.

| key | default | values | meaning | in CONFIG GET |
|-|-|-|-|-|
{settings}
## Metrics

[Metrics](metrics.md) tells how to read them, and has queries.

| name | type | label | meaning |
|-|-|-|-|
{metrics}"""


def page() -> str:
    return TEMPLATE.format(settings="".join(_settings()), metrics="".join(_metrics()))


def _settings() -> Iterator[str]:
    for name, it in SETTINGS.items():
        default = str(it.default).lower() if it.kind is bool else str(it.default)
        yield _row(_code(name), default, _values(it), it.text, _code(it.redis.decode()))


def _values(setting: Setting) -> str:
    if isinstance(setting.takes, tuple):
        minimum, maximum = setting.takes
        return f"{minimum} to {maximum}" + (setting.zero and f", or 0 for {setting.zero}")
    forms = "true|false" if setting.kind is bool else setting.takes
    return " or ".join(map(_code, forms.split("|")))


def _metrics() -> Iterator[str]:
    node = opened(nodes=1).nodes[1]
    for it in metrics.families(node, Watch(node)):
        name = f"{it.name}_total" if it.type == "counter" else it.name
        yield _row(_code(name), it.type, _code(it.label), it.documentation)


def _code(text: str) -> str:
    return text and f"`{text}`"


def _row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |\n"


if __name__ == "__main__":
    PAGE.write_text(page())
