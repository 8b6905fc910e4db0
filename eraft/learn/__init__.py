"""Scenes that teach Raft with the real core, for `eraft learn`.

A lesson is a question, a few sentences and a scene: a function that lets nodes live through
something. `docs/library/lessons.md` shows how to write one. Where to read on:

* `world`: what a scene can do. `scene_clock` and `network`: simulated time, and messages on their
  way.
* `scene_node`: a host of the real core. It tells what the core tells it, in the words of
  `sentences` and `member_sentences`. `clients`: its requests. `snapshot`: its compacted entries.
* `without_joint` and `without_pre_vote`: the core with one of its rules switched off.
* `recording`: the data of a run for the page. `message_fields`: messages in the paper's words.
* `shard_world`: the same with two groups, between which a bucket moves. `shard_node` sends clients
  to it, `shard` lends a node to the real mover, and `metaserver` keeps the config table.
* `playback`: runs a scene up to a moment, with what a person has clicked. The same link gives the
  same run, so nothing is kept.
* `registry` and `lessons`: the decorator, and what eraft teaches.
"""

from eraft.learn import lessons
from eraft.learn.playback import Click, clicks_of, play
from eraft.learn.registry import LESSONS, Lesson, find, lesson
from eraft.learn.shard_world import ShardWorld
from eraft.learn.world import World

__all__ = [
    "LESSONS",
    "Click",
    "Lesson",
    "ShardWorld",
    "World",
    "clicks_of",
    "find",
    "lesson",
    "lessons",
    "play",
]
