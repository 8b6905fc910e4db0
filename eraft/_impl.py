"""The choice between compiled and interpreted code, and the modules of `_core` or `_pure`.

`ERAFT_IMPL=cython` or `ERAFT_IMPL=python` forces one implementation. If it is unset, the compiled
one runs if it was built. `from eraft._impl import frames` gives the chosen twin, from whichever
folder has it. Type checkers always see the Python twins.
"""

import logging
import os
import warnings
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final

from eraft import _sources
from eraft.errors import ConfigError

if TYPE_CHECKING:
    from eraft._pure.client import connection_input as connection_input
    from eraft._pure.client import fast_reads as fast_reads
    from eraft._pure.client import inline_commands as inline_commands
    from eraft._pure.client import io_thread as io_thread
    from eraft._pure.client import relayed as relayed
    from eraft._pure.client import resp as resp
    from eraft._pure.client import sockets as sockets
    from eraft._pure.kv import apply as apply
    from eraft._pure.kv import bulk_ops as bulk_ops
    from eraft._pure.kv import celery_messages as celery_messages
    from eraft._pure.kv import cursor_view as cursor_view
    from eraft._pure.kv import hyperloglog as hyperloglog
    from eraft._pure.kv import key_index as key_index
    from eraft._pure.kv import primitives as primitives
    from eraft._pure.kv import row_cache as row_cache
    from eraft._pure.kv import row_codec as row_codec
    from eraft._pure.kv import row_slices as row_slices
    from eraft._pure.kv import tree as tree
    from eraft._pure.log import commit as commit
    from eraft._pure.log import entry_log as entry_log
    from eraft._pure.log import wal as wal
    from eraft._pure.log import wal_writer as wal_writer
    from eraft._pure.lua import fast_calls as fast_calls
    from eraft._pure.lua import lua_calls as lua_calls
    from eraft._pure.lua import lua_guard as lua_guard
    from eraft._pure.wire import frames as frames
    from eraft._pure.wire import hashing as hashing
    from eraft._pure.wire import raft_message as raft_message
    from eraft._pure.wire import reply_codec as reply_codec
    from eraft._pure.wire import tls_records as tls_records


def _choose() -> tuple[str, bool]:
    """Return the name of the implementation, and whether its compiled modules are traced."""
    wanted = os.environ.get("ERAFT_IMPL", "")
    if wanted not in ("", "cython", "python"):
        raise ConfigError(f"ERAFT_IMPL={wanted!r}: must be 'cython' or 'python'")
    if wanted == "python":
        return "python", False
    try:
        stamp = import_module("eraft._core.stamp")
    except ImportError as error:
        why = f"the compiled modules cannot be loaded: {error}"
        if wanted:
            raise ConfigError(f"ERAFT_IMPL=cython, but {why}") from error
        # Warn only if there are compiled modules. An installation may lack them on purpose.
        if any(_sources.PACKAGE.glob("_core/**/*.so")):
            warnings.warn(f"this is plain Python, and slower: {why}", RuntimeWarning, stacklevel=2)
        return "python", False
    # The digest is 0 in an installation without the sources, which cannot be checked.
    if _sources.digest() not in (stamp.SOURCES, 0):
        raise ConfigError(
            "the compiled modules are outdated: run `make build`, or set ERAFT_IMPL=python"
        )
    return "cython", stamp.TRACED


_impl_name, _is_traced = _choose()
IMPL: Final = _impl_name
"""The implementation that runs: "cython" or "python"."""
TRACED: Final = _is_traced
"""Whether the compiled modules trace their lines, which is for coverage, never for speed."""


@cache
def load_twin(name: str, impl: str) -> ModuleType:
    """Return the module of that name in `_core` or `_pure`; AttributeError if there is none."""
    package = "_core" if impl == "cython" else "_pure"
    for folder in ("wire", "log", "client", "kv", "lua"):
        if find_spec(f"eraft._pure.{folder}.{name}"):
            return import_module(f"eraft.{package}.{folder}.{name}")
    raise AttributeError(f"neither eraft._core nor eraft._pure has a module {name!r}")


if not TYPE_CHECKING:

    @cache
    def __getattr__(name: str) -> ModuleType:
        # Each import from this module asks for `__path__`, and `cache` does not keep errors. So
        # that name is refused before the search.
        if name == "__path__":
            raise AttributeError(name)
        return load_twin(name, IMPL)


def preload_lua() -> None:
    """Load all modules that `bind_lua` may need.

    They are loaded early, because an upgrade may replace their files before the first script runs.
    """
    for impl in (IMPL, "python"):
        load_twin("lua_guard", impl)
        load_twin("lua_calls", impl)


def bind_lua(lua: Any) -> tuple["lua_guard.Guard", "lua_calls.Calls"]:
    """Return the guard and the calls for a new runtime of lupa.

    The compiled modules do not work with every build of lupa. With such a build, the Python twins
    are used, whatever `ERAFT_IMPL` says.
    """
    try:
        return _bind_lua(lua, IMPL)
    except ImportError as error:
        _log_once(f"scripts are slower with this lupa: {error}")
    return _bind_lua(lua, "python")


def _bind_lua(lua: Any, impl: str) -> tuple[Any, Any]:
    return load_twin("lua_guard", impl).Guard(lua), load_twin("lua_calls", impl).Calls(lua)


@cache
def _log_once(text: str) -> None:
    logging.getLogger(__name__).warning(text)
