"""PUBSUB: the channels and patterns that have subscribers.

The replies come from `events/subscriber_counts.py`, which in standalone mode covers all nodes.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

from eraft import features, limits
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.commands.error_texts import misused
from eraft.node.session.session import Session
from eraft.node.turn import Job
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import REPLY_TOO_LARGE
from eraft.shardkv.glob_patterns import Pattern
from eraft.shardkv.pubsub import Scope, check_names

CommandGroup("pubsub").container("PUBSUB", "2.8.0", "subscriptions", "6.2.0")
_pubsub = CommandGroup("pubsub", flags="pubsub loading stale")


@_pubsub.local(
    "PUBSUB CHANNELS [pattern:pattern]",
    "2.8.0",
    "Lists channels with subscribers",
    protocol=features.EVENTS,
)
def _channels(context: ServerContext, _session: Session, args: Args) -> Any:
    return _list(context, Scope.CHANNEL, args)


@_pubsub.local(
    "PUBSUB SHARDCHANNELS [pattern:pattern]",
    "7.0.0",
    "Lists shard channels with subscribers",
    protocol=features.EVENTS,
)
def _shard_channels(context: ServerContext, _session: Session, args: Args) -> Any:
    return _list(context, Scope.SHARD, args)


@_pubsub.local(
    "PUBSUB NUMSUB [channel [channel ...]]",
    "2.8.0",
    "Counts the subscribers of channels",
    protocol=features.EVENTS,
    differs="In standalone mode, the [counts](pubsub.md#subscriber-counts) cover all nodes.",
)
def _numsub(context: ServerContext, _session: Session, args: Args) -> Any:
    return _count(context, Scope.CHANNEL, args)


@_pubsub.local(
    "PUBSUB SHARDNUMSUB [shardchannel [shardchannel ...]]",
    "7.0.0",
    "Counts the subscribers of shard channels",
    protocol=features.EVENTS,
)
def _shard_numsub(context: ServerContext, _session: Session, args: Args) -> Any:
    return _count(context, Scope.SHARD, args)


@_pubsub.local(
    "PUBSUB NUMPAT", "2.8.0", "Counts the patterns with subscribers", protocol=features.EVENTS
)
def _numpat(context: ServerContext, _session: Session, _args: Args) -> Any:
    return len(context.subscriber_counts.names(Scope.PATTERN))


def _count(context: ServerContext, scope: Scope, args: Args) -> list[bytes | int]:
    return [it for name in args[2:] for it in (name, context.subscriber_counts.count(scope, name))]


def _list(context: ServerContext, scope: Scope, args: Args) -> Any:
    if len(args) > 3:
        return misused(args)
    text = args[2] if len(args) == 3 else b"*"
    check_names(Scope.PATTERN, [text])
    slices = _matching(context.subscriber_counts.names(scope), Pattern(text))
    try:  # If one slice is enough, the reply needs no job.
        next(slices)
    except StopIteration as done:
        return done.value
    return Later(lambda answer: context.turn.start(Job(slices, answer)))


def _matching(names: list[bytes], pattern: Pattern) -> Generator[None, None, Any]:
    found = []
    left_bytes = limits.REPLY_SIZE_BYTES
    for name in names:
        if (yield from pattern.search(name)):
            found.append(name)
            left_bytes -= len(name)
            if left_bytes < 0:
                return REPLY_TOO_LARGE
    return found
