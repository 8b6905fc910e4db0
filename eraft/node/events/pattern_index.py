"""An index of the subscribed patterns by their literal prefix.

A published channel is compared only with the patterns whose prefix it begins with, so that many
patterns do not slow down each message. Each pattern also estimates what a match costs, for the work
budget of a turn. Such costs are counted in bytes. `NodeCounts` keeps an index for each node.
"""

from __future__ import annotations

import re
from collections import Counter
from functools import cached_property

from eraft import limits
from eraft.shardkv.glob_patterns import Pattern

PATTERN_PREFIX_BYTES = 64  # the max length of the prefix by which a pattern is indexed
CHANNEL_MATCH_BYTES = 8 * limits.KIB  # the fixed cost of matching a channel with a pattern
AUTOMATON_WORK_PER_BYTE = 384  # the cost per byte of the channel, for a pattern with `?` or a class
_SPECIAL = re.compile(rb"[*?\[\\]")
_NEEDS_AUTOMATON = re.compile(rb"[?\[\\]")
_AUTOMATON_BYTES = 12 * limits.KIB
"""The memory of an automaton's table, for a short pattern."""
_BYTES_PER_ELEMENT = 40  # the memory of a compiled pattern, per byte of its text
_COMPILE_WORK_PER_BYTE = 16  # the cost of compiling a pattern, per byte of that memory
_SEARCH_WORK_PER_BYTE = 8  # the cost per byte of the channel, for a pattern that has only `*`


class ChannelPattern:
    """A pattern, which is compiled for the first channel that has its prefix."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.holders = 0
        """How often the pattern was added to the index, and not yet removed."""
        self._work_per_byte = (
            AUTOMATON_WORK_PER_BYTE if _NEEDS_AUTOMATON.search(text) else _SEARCH_WORK_PER_BYTE
        )
        # The first match has to compile the pattern. `compiled` lowers the cost for later ones.
        self._work_bytes = compiled_bytes(text) * _COMPILE_WORK_PER_BYTE

    @cached_property
    def compiled(self) -> Pattern:
        """The pattern for matching."""
        self._work_bytes = CHANNEL_MATCH_BYTES + self.text.count(b"*") * limits.PUSH_WORK_BYTES
        return Pattern(self.text)

    def work_bytes(self, channel: bytes) -> int:
        """Return what the next match with this channel costs at most."""
        return self._work_bytes + len(channel) * self._work_per_byte


class PatternIndex:
    """A set of patterns, which keeps each until it is removed as often as it was added."""

    def __init__(self) -> None:
        self.by_prefix: dict[bytes, dict[bytes, ChannelPattern]] = {}
        self._lengths: Counter[int] = Counter()
        """How many patterns have a prefix of each length."""

    def add(self, text: bytes) -> None:
        """Add a pattern."""
        prefix = _prefix(text)
        patterns = self.by_prefix.setdefault(prefix, {})
        if text not in patterns:
            patterns[text] = ChannelPattern(text)
            self._lengths[len(prefix)] += 1
        patterns[text].holders += 1

    def remove(self, text: bytes) -> None:
        """Remove a pattern that was added."""
        prefix = _prefix(text)
        self.by_prefix[prefix][text].holders -= 1
        if self.by_prefix[prefix][text].holders:
            return
        del self.by_prefix[prefix][text]
        if not self.by_prefix[prefix]:
            del self.by_prefix[prefix]
        self._lengths[len(prefix)] -= 1
        if not self._lengths[len(prefix)]:
            del self._lengths[len(prefix)]

    def candidates(self, channel: bytes) -> list[ChannelPattern]:
        """Return the patterns with whose prefix a channel begins."""
        found: list[ChannelPattern] = []
        for length in self._lengths:
            if length <= len(channel) and (patterns := self.by_prefix.get(channel[:length])):
                found += patterns.values()
        return found


def compiled_bytes(text: bytes) -> int:
    """Return how much memory a pattern takes at most once it is compiled."""
    fixed_bytes = _AUTOMATON_BYTES if _NEEDS_AUTOMATON.search(text) else limits.KIB
    return fixed_bytes + len(text) * _BYTES_PER_ELEMENT


def _prefix(text: bytes) -> bytes:
    return _SPECIAL.split(text[:PATTERN_PREFIX_BYTES], 1)[0]
