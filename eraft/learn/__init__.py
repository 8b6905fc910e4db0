"""Scenes that teach Raft with the real core, for `eraft learn`.

A lesson has a question, a short text and a *scene*. The scene is a function that drives a simulated
cluster through some events, such as a write or a crash. A *link* is the URL of a lesson's page,
with a seed and the user's clicks. `docs/library/lessons.md` shows how to write a lesson. Where to
read on:

* `world`: what a scene can do. `scene_clock` and `network`: simulated time, and messages on their
  way.
* `scene_node`: a host of the real core. It describes the core's events in the words of
  `sentences` and `member_sentences`. `clients`: its requests. `snapshot`: its compacted entries.
* `without_joint` and `without_pre_vote`: the core with one of its rules switched off.
* `recording`: the data of a run for the page. `message_fields`: messages in the paper's words.
* `shard_world`: a world with two groups, between which a bucket moves. `shard_node` routes the
  clients, `shard` runs the real mover, and `metaserver` keeps the config table.
* `playback`: runs a scene up to a moment, with what a person has clicked. The same link gives the
  same run, so nothing is kept.
* `registry` and `lessons`: the decorator `lesson`, and the built-in lessons.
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
