"""Fuzz target for Lua scripts and functions with their arguments.

The first step is the source, and each further one an argument. Lua's own code gives no coverage.
"""

import re
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from tests.fuzz.inputs import SEPARATOR, Target
from tests.fuzz.oracle import same
from tests.fuzz.twins import both

_STOPPED: Final = re.compile(rb"ERR Error running script: |FUNCTION LOAD timeout")
_UNREPEATABLE: Final = re.compile(rb"collectgarbage|gcinfo")
"""Functions whose results depend on earlier scripts."""
_ADDRESS: Final = re.compile(rb"0[xX][0-9a-fA-F]{6,}")
_BULK_LENGTH: Final = re.compile(rb"[$=]\d+\r\n")


class _Engine:
    """The Lua runtime of one twin. Like that of a node, it runs one script after the other."""

    def __init__(self, scripting: ModuleType, impl: ModuleType) -> None:
        self._scripting = scripting
        self._resp = impl.resp
        self._lua = scripting.Lua()

    def run(self, source: bytes, args: list[bytes]) -> tuple[bytes, list[list[bytes]]]:
        """Return the encoded reply and the commands that the script has called."""
        commands: list[list[bytes]] = []

        def call(words: list[bytes]) -> Any:
            commands.append(words)
            return self._reply_to(words)

        try:
            reply = self._execute(source, args[:1], args[1:], call)
        except self._scripting.ScriptError as error:
            reply = self._resp.ReplyError(error.text)
        return b"".join(self._resp.encode([reply], 0, 1, it) for it in (2, 3)), commands

    def _execute(self, source: bytes, *args: Any) -> Any:
        if not source.startswith(b"#!lua name="):
            return self._lua.run(self._scripting.Script.of(source), *args)
        library = self._scripting.Library.of(source)
        return self._lua.run_function(library, self._lua.load(library)[0].name, *args)

    def _reply_to(self, words: list[bytes]) -> Any:
        """Return a reply of the type that the command's name selects, by default its words."""
        resp = self._resp
        return {
            b"get": words[-1],
            b"none": None,
            b"incr": len(words),
            b"set": resp.OK,
            b"fail": resp.ReplyError(b"ERR " + words[-1]),
            b"map": {words[-1]: [1.5, True, resp.Verbatim(b"text"), None, [words]]},
        }.get(words[0], words)


_ENGINES: Final = [
    _Engine(*modules) for modules in zip(both("eraft.scripting"), both("eraft._impl"), strict=True)
]


def check(data: bytes) -> None:
    source, *args = data.split(SEPARATOR)
    results = [engine.run(source, args) for engine in _ENGINES]
    # The twins count instructions and time differently, so they stop at different points.
    if not _UNREPEATABLE.search(source) and not any(_STOPPED.search(it) for it, _ in results):
        same(results, _without_addresses)


def _without_addresses(result: tuple[bytes, list[list[bytes]]]) -> str:
    """Return a result without the addresses of Lua objects, which differ even in their length."""
    reply, commands = result
    if _ADDRESS.search(reply):
        reply = _BULK_LENGTH.sub(b"", reply)
    return repr([_ADDRESS.sub(b"", it) for it in (reply, repr(commands).encode())])


TARGET: Final = Target(
    check,
    [
        line + b'|~key|~12|~(%w+) %b()|~\x92\x01\xa1x|~[1,{"a":"\\u00e9"},null]'
        for line in Path(__file__).with_name("seed_scripts.txt").read_bytes().strip().split(b"\n\n")
    ],
)
