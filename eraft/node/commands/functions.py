"""FUNCTION and its subcommands, FCALL and FCALL_RO.

The metaserver stores the libraries together with the users, so all nodes have the same ones.
Cluster clients send a change to every node, so repeating a change has to succeed. For FCALL, this
module only finds the function, and the connection has it run.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Generator
from typing import Any, Final

from eraft import features, limits
from eraft._impl import resp
from eraft.metaserver.libraries import LibraryRecord
from eraft.metaserver.operations import DeleteLibrary, LoadLibraries
from eraft.node.commands.accounts_change import change
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.commands.error_texts import error, misused
from eraft.node.commands.scripting import KILLS, kill
from eraft.node.scripts import function_dumps
from eraft.node.scripts.function_cache import CachedFunction
from eraft.node.scripts.script_cache import Scripts
from eraft.node.session.session import Session
from eraft.node.turn import Job
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import CommandError, parse_int
from eraft.shardkv.glob_patterns import Pattern

_scripting = CommandGroup("scripting", "scripting")
_scripting.container("FUNCTION", "7.0.0", "functions", help_since="7.0.0")

_ALL_SHARDS: Final = "request_policy:all_shards response_policy:all_succeeded"
_BAD_NUMBER: Final = resp.ReplyError(b"ERR Bad number of keys provided")
_NO_PATTERN: Final = resp.ReplyError(b"ERR library name argument was not given")
_BAD_POLICY: Final = resp.ReplyError(
    b"ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
)

_QUOTED: Final = re.compile(rb"^ERR Library '(\w+)'", re.ASCII)

# Calls


@_scripting.script(
    "FCALL_RO function numkeys:int [key [key ...]] [arg [arg ...]]",
    "7.0.0",
    "Calls a function that only reads",
    "readonly",
)
@_scripting.script(
    "FCALL function numkeys:int [key [key ...]] [arg [arg ...]]", "7.0.0", "Calls a function"
)
def _fcall(scripts: Scripts, args: Args) -> CachedFunction:
    function = scripts.functions.find(args[1])
    if parse_int(args[2]) is None:
        raise CommandError(_BAD_NUMBER)
    return function


# Changes


@_scripting.local(
    "FUNCTION LOAD [REPLACE] function-code",
    "7.0.0",
    "Loads a library of functions",
    flags="write denyoom noscript",
    tips=_ALL_SHARDS,
    protocol=features.FUNCTIONS,
    differs="Loading an identical library again succeeds, even without REPLACE. Cluster"
    " clients send the command to every master, but all nodes share one set of libraries.",
)
def _load(context: ServerContext, _session: Session, args: Args) -> Any:
    *options, source = args[2:]
    for option in options:
        if option.upper() != b"REPLACE":
            return error(b"Unknown option given: %b", option)
    # Check the size here, as the compilation of a huge library could time out before any other
    # check.
    if len(source) > limits.LIBRARIES_SIZE_BYTES:
        return function_dumps.TOO_LARGE
    library = context.scripts.load(source)
    name = library.name.encode("latin-1")
    return change(context, LoadLibraries((library,), replaces=bool(options)), lambda _: name)


@_scripting.local(
    "FUNCTION DELETE library-name",
    "7.0.0",
    "Deletes a library",
    flags="write noscript",
    tips=_ALL_SHARDS,
    protocol=features.FUNCTIONS,
    differs="Deleting a library again succeeds, as long as no other library was loaded or"
    " deleted in between. Cluster clients send the command to every master, but all nodes"
    " share one set of libraries.",
)
def _delete(context: ServerContext, _session: Session, args: Args) -> Any:
    return change(context, DeleteLibrary(args[2].decode("latin-1")), lambda _: resp.OK)


@_scripting.local(
    "FUNCTION FLUSH [ASYNC|SYNC]",
    "7.0.0",
    "Deletes all libraries",
    flags="write noscript",
    tips=_ALL_SHARDS,
    protocol=features.FUNCTIONS,
)
def _flush(context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) > 3:
        return misused(args)
    if len(args) == 3 and args[2].upper() not in (b"ASYNC", b"SYNC"):
        return resp.ReplyError(b"ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    return change(context, LoadLibraries((), alone=True), lambda _: resp.OK)


@_scripting.local(
    "FUNCTION RESTORE serialized-value [FLUSH|APPEND|REPLACE]",
    "7.0.0",
    "Loads the libraries that FUNCTION DUMP has returned, here or in any Redis or Valkey",
    flags="write denyoom noscript",
    tips=_ALL_SHARDS,
    protocol=features.FUNCTIONS,
    differs="Restoring identical libraries again succeeds, as with FUNCTION LOAD.",
)
def _restore(context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) > 4:
        return misused(args)
    policy = args[3].upper() if len(args) > 3 else b"APPEND"
    if policy not in (b"FLUSH", b"APPEND", b"REPLACE"):
        return _BAD_POLICY
    sources = function_dumps.load(args[2])

    def begin(answer_with: Callable[[Any], None]) -> None:
        def changed(reply: Any) -> None:
            if isinstance(reply, resp.ReplyError):  # only FUNCTION LOAD quotes the name
                reply = resp.ReplyError(_QUOTED.sub(rb"ERR Library \1", reply))
            answer_with(reply)

        def loaded(found: tuple[LibraryRecord, ...] | resp.ReplyError) -> None:
            if isinstance(found, resp.ReplyError):
                answer_with(found)
            else:
                operation = LoadLibraries(found, policy == b"REPLACE", policy == b"FLUSH")
                change(context, operation, lambda _: resp.OK).begin(changed)

        context.turn.start(Job(_loaded(context.scripts, sources), loaded))

    return Later(begin)


def _loaded(
    scripts: Scripts, sources: list[bytes]
) -> Generator[None, None, tuple[LibraryRecord, ...] | resp.ReplyError]:
    """Load one library in each turn, as it may take as long as a script; return them all.

    To *load* is to compile and check a library on this node. Nothing is stored yet. The first
    library that fails ends the work, and its error is the result.
    """
    libraries = []
    for source in sources:
        try:
            libraries.append(scripts.load(source))
        except CommandError as refusal:
            return refusal.reply
        yield
    return tuple(libraries)


# Queries


@_scripting.local(
    "FUNCTION DUMP",
    "7.0.0",
    "Returns all libraries in the form that FUNCTION RESTORE takes",
    flags="noscript",
    protocol=features.FUNCTIONS,
)
def _dump(context: ServerContext, _session: Session, _args: Args) -> Any:
    libraries = context.authenticator.copy.libraries
    return function_dumps.dump(library.code.encode("latin-1") for library in libraries)


@_scripting.local(
    "FUNCTION LIST [LIBRARYNAME library-name-pattern] [WITHCODE]",
    "7.0.0",
    "Lists the libraries and their functions",
    flags="noscript",
    tips="nondeterministic_output_order",
    protocol=features.FUNCTIONS,
)
def _list(context: ServerContext, _session: Session, args: Args) -> Any:
    pattern = None
    with_code = False
    words = iter(args[2:])
    for word in words:
        if word.upper() == b"WITHCODE" and not with_code:
            with_code = True
        elif word.upper() == b"LIBRARYNAME" and pattern is None:
            name = next(words, None)
            if name is None:
                return _NO_PATTERN
            pattern = Pattern(name.lower())
        else:
            return error(b"Unknown argument %b", word)
    return [
        _description(library, with_code)
        for library in context.authenticator.copy.libraries
        if pattern is None or pattern.matches(library.name.lower().encode("latin-1"))
    ]


def _text(text: str | None) -> bytes | None:
    return None if text is None else text.encode("latin-1")


def _description(library: LibraryRecord, with_code: bool) -> dict[bytes, Any]:
    functions = [
        {
            b"name": function.name.encode("latin-1"),
            b"description": _text(function.description),
            b"flags": [resp.Simple(flag.encode()) for flag in function.flags],
        }
        for function in library.functions
    ]
    return {
        b"library_name": library.name.encode("latin-1"),
        b"engine": b"LUA",
        b"functions": functions,
        **({b"library_code": library.code.encode("latin-1")} if with_code else {}),
    }


@_scripting.local(
    "FUNCTION STATS",
    "7.0.0",
    "Shows the long function that runs, and counts libraries and functions",
    flags="noscript allow_busy",
    tips="nondeterministic_output request_policy:all_shards response_policy:special",
    protocol=features.FUNCTIONS,
    differs="The reply shows a running function only if that function runs on this node. The"
    " command never gets a `BUSY` error.",
)
def _stats(context: ServerContext, _session: Session, _args: Args) -> Any:
    libraries = context.authenticator.copy.libraries
    counts = {
        b"libraries_count": len(libraries),
        b"functions_count": sum(len(library.functions) for library in libraries),
    }
    running = context.scripts.describe_running_function()
    return {b"running_script": running, b"engines": {b"LUA": counts}}


@_scripting.local(
    "FUNCTION KILL",
    "7.0.0",
    "Stops the long functions that run",
    flags="noscript allow_busy",
    tips="request_policy:all_shards response_policy:one_succeeded",
    protocol=features.FUNCTIONS,
    differs=KILLS,
)
def _kill(context: ServerContext, session: Session, args: Args) -> Any:
    return kill(context, session, args)
