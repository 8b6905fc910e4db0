"""Loading of `sandbox.lua` and the libraries beside it into a new runtime."""

from importlib.resources import files
from typing import Any, Final

from eraft import limits
from eraft.scripting.bytecode import SELECT
from eraft.scripting.script import FLAGS

_SOURCES: Final = {
    it.name: it.read_bytes() for it in files(__package__).iterdir() if it.name.endswith(".lua")
}
"""They are read at the start, because an upgrade replaces the files under a running node."""


def load_sandbox(
    lua: Any, callbacks: dict[bytes, Any], guard: Any, calls: Any, memory_bytes: int
) -> Any:
    """Return the table of the sandbox's functions. `callbacks` are the Python functions for it.

    Each Lua file gets its dependencies as arguments, and returns its functions. `guard` is the hook
    that enforces the limits of scripts. `calls` has compiled shortcuts for unpacking MessagePack
    and for converting short results. `memory_bytes` is the limit on the memory of a script.
    """

    def load(name: str, *args: Any) -> Any:
        return lua.execute(_SOURCES[f"{name}.lua"], *args, name=b"=[sandbox]")

    locations = load("locations")
    scanning = load("scanning", limits.SCRIPT_PATTERN_STEPS)
    patterns = load("patterns", locations, scanning)
    protection = load("protection", locations)
    libraries, reset_random, in_pieces = load("libraries", locations, patterns)
    libraries[b"table"] = load("tables", locations, protection, guard.shift)
    number_bytes = load("bytes")
    libraries[b"bit"] = load("bit", locations)
    libraries[b"struct"] = load("struct", locations, number_bytes)
    libraries[b"cmsgpack"] = load("cmsgpack", locations, number_bytes, calls.unpack_short)
    libraries[b"cjson"], reset_json = load("cjson", locations, in_pieces, scanning)
    return load(
        "sandbox",
        locations,
        protection,
        libraries,
        reset_random,
        reset_json,
        scanning[b"forget"],
        lua.table_from(callbacks),
        guard.stop,
        guard.follow,
        *load("values", guard.stop, limits.SCRIPT_REPLY_DEPTH),
        calls.flatten_short,
        memory_bytes // limits.KIB,
        limits.REPLY_SIZE_BYTES,
        SELECT,
        *load("functions", lua.table_from(dict.fromkeys(FLAGS, True)), scanning),
    )
