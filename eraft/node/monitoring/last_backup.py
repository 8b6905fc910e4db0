"""The time of the last backup, which `eraft backup create` tells each node."""

from eraft.node.table.catalog import Catalog

_ROW = b"backup"


def read(catalog: Catalog) -> int:
    """Return when the last complete backup began, in Unix ms; 0 if none is known."""
    return int(catalog.rows.meta(_ROW) or 0)


def note(catalog: Catalog, began_ms: int) -> None:
    """Keep the time of a backup, also over restarts."""
    catalog.rows.set_meta(_ROW, b"%d" % began_ms)
    catalog.flush_soon()
