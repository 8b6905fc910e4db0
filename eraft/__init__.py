"""A sharded, replicated, linearizable key-value store, and the Raft library under it."""

import os
import sys
from collections.abc import Sequence
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec
from importlib.util import spec_from_file_location
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from eraft._impl import IMPL

__all__ = ["IMPL", "__version__"]

__version__ = "0.31.0"


def __getattr__(name: str) -> Any:
    """Load `IMPL` on first use, so that a wrong ERAFT_IMPL does not fail `import eraft`."""
    if name != "IMPL":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from eraft._impl import IMPL

    return IMPL


class _SourceFinder:
    """An import hook that loads the `.py` of a compiled module if `IMPL` is "python".

    A module with a `.pxd` is compiled in place, and Python would prefer that build to the source.
    """

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, *_: object) -> ModuleSpec | None:
        if not name.startswith("eraft.") or not path:
            return None
        # This avoids pathlib, with which imports would take a tenth longer.
        stem = f"{path[0]}/{name.rpartition('.')[2]}"
        has_both = os.path.exists(stem + EXTENSION_SUFFIXES[0]) and os.path.exists(f"{stem}.py")
        if has_both and __getattr__("IMPL") == "python":
            return spec_from_file_location(name, f"{stem}.py")
        return None


sys.meta_path.insert(0, _SourceFinder)
