"""EVAL, EVALSHA and the subcommands of SCRIPT.

The functions of the EVAL commands only find or compile the script, and return it. The connection
then has it run (`node/execution/`). SCRIPT LOAD and SCRIPT FLUSH are also sent to the other nodes
(`scripts/script_broadcast.py`), and in standalone mode so is SCRIPT KILL.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from eraft import features
from eraft._impl import resp
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.scripts.script_broadcast import (
    CACHE,
    FLUSH,
    KILL,
    LOAD,
    UNCACHE,
)
from eraft.node.scripts.script_cache import Scripts
from eraft.node.session.session import Session
from eraft.scripting import Script
from eraft.shardkv.command_table.specs import CommandGroup

_scripting = CommandGroup("scripting", "scripting")
_scripting.container("SCRIPT", "2.6.0", "scripts")

_ALL_NODES: Final = "request_policy:all_nodes response_policy:all_succeeded"
KILLS: Final = (
    "Either command stops a running script or function, even one that has already"
    " written. eraft then drops those writes."
)
_NOT_BUSY: Final = resp.ReplyError(b"NOTBUSY No scripts in execution right now.")


@_scripting.script(
    "EVAL_RO script numkeys:int [key [key ...]] [arg [arg ...]]",
    "7.0.0",
    "Runs a script that only reads",
    "readonly",
)
@_scripting.script(
    "EVAL script numkeys:int [key [key ...]] [arg [arg ...]]", "2.6.0", "Runs a script"
)
def _eval(scripts: Scripts, args: Args) -> Script:
    return scripts.add(args[1])


@_scripting.script(
    "EVALSHA_RO sha1 numkeys:int [key [key ...]] [arg [arg ...]]",
    "7.0.0",
    "Runs a script that only reads by its SHA1",
    "readonly",
)
@_scripting.script(
    "EVALSHA sha1 numkeys:int [key [key ...]] [arg [arg ...]]", "2.6.0", "Runs a script by its SHA1"
)
def _evalsha(scripts: Scripts, args: Args) -> Script:
    return scripts.find(args[1])


@_scripting.local(
    "SCRIPT LOAD script",
    "2.6.0",
    "Keeps a script, and returns its SHA1",
    flags="noscript stale",
    tips=_ALL_NODES,
)
def _load(context: ServerContext, session: Session, args: Args) -> Any:
    sha1 = context.scripts.add(args[2], loaded=True).sha1
    # In standalone mode this node stands for the whole Redis, so all nodes LOAD the script. A
    # cluster client loads it by itself at each leader that it knows. The other nodes only CACHE a
    # copy, in case they become leaders, and evict such copies before their own scripts.
    return _broadcast(context, LOAD if session.standalone else CACHE, args[2], sha1)


def _broadcast(context: ServerContext, action: int, source: bytes, reply: Any) -> Any:
    """Return a reply that waits until the other nodes have executed the action."""
    table = context.router.table
    # Older nodes do not know the frame, and a table that is not opened yet tells no version.
    if not table.opened or table.protocol < features.SCRIPT_BROADCAST:
        return reply

    def begin(answer: Callable[[Any], None]) -> None:
        context.script_broadcast.send(context.other_nodes, action, source, lambda _: answer(reply))

    return Later(begin)


@_scripting.local(
    "SCRIPT EXISTS sha1 [sha1 ...]",
    "2.6.0",
    "Tells which scripts the node keeps",
    flags="noscript",
    tips="request_policy:all_shards response_policy:agg_logical_and",
)
def _exists(context: ServerContext, _session: Session, args: Args) -> Any:
    return [int(sha1.lower() in context.scripts.cache) for sha1 in args[2:]]


@_scripting.local(
    "SCRIPT FLUSH [ASYNC|SYNC]",
    "2.6.0",
    "Forgets all scripts",
    flags="noscript",
    tips=_ALL_NODES,
)
def _flush(context: ServerContext, session: Session, args: Args) -> Any:
    if len(args) > 3 or (len(args) == 3 and args[2].upper() not in (b"ASYNC", b"SYNC")):
        return resp.ReplyError(b"ERR SCRIPT FLUSH only support SYNC|ASYNC option")
    context.scripts.clear()
    # In standalone mode all nodes FLUSH. In cluster mode the command concerns only this node, so
    # UNCACHE has the others drop just the copies that they have from this node.
    return _broadcast(context, FLUSH if session.standalone else UNCACHE, b"", resp.OK)


@_scripting.local(
    "SCRIPT KILL",
    "2.6.0",
    "Stops the long scripts that run",
    flags="noscript allow_busy",
    tips="request_policy:all_shards response_policy:one_succeeded",
    differs=KILLS,
)
def kill(context: ServerContext, session: Session, _args: Args) -> Any:
    """Stop scripts and functions. In standalone mode they may run on any node."""
    if not session.standalone or context.router.protocol < features.SCRIPT_KILL:
        return resp.OK if context.scripts.kill() else _NOT_BUSY

    def begin(answer: Callable[[Any], None]) -> None:
        def on_done(elsewhere: bool) -> None:
            answer(resp.OK if here or elsewhere else _NOT_BUSY)

        here = context.scripts.kill()
        context.script_broadcast.send(context.other_nodes, KILL, b"", on_done)

    return Later(begin)
