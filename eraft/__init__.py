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

__version__ = "0.28.0"


def __getattr__(name: str) -> Any:
    """Choose the implementation when it is asked for: a wrong choice is an error with a text."""
    if name != "IMPL":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from eraft._impl import IMPL

    return IMPL


class _SourceFinder:
    """Imports the source of a module that is compiled in place, if the implementation is Python.

    Python itself would prefer the compiled module beside it.
    """

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, *_: object) -> ModuleSpec | None:
        if not name.startswith("eraft.") or not path:
            return None
        stem = f"{path[0]}/{name.rpartition('.')[2]}"  # with pathlib, imports take a tenth longer
        has_both = os.path.exists(stem + EXTENSION_SUFFIXES[0]) and os.path.exists(f"{stem}.py")
        if has_both and __getattr__("IMPL") == "python":
            return spec_from_file_location(name, f"{stem}.py")
        return None


sys.meta_path.insert(0, _SourceFinder)
