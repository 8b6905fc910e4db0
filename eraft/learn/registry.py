"""The registry of lessons: the decorator `lesson`, and the lookup by name or number.

The modules in `lessons/` register their scenes when they are imported, and so can a user's own
file. A lesson's name is that of its scene, with hyphens. Its number is its position in `LESSONS`.
"""

import difflib
import importlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import reduce
from typing import Any, Literal

from eraft.errors import ConfigError

Scene = Callable[[Any], None]
"""Gets a `World`, or a `ShardWorld` if there are two groups."""


@dataclass(frozen=True)
class Lesson:
    """A question, what to know about it, and a scene that shows it."""

    name: str
    question: str
    text: tuple[str, ...]
    """Paragraphs."""
    try_this: str
    scene: Scene
    size: int
    """The number of nodes in each group."""
    leader: int
    """The node that leads at the beginning, 0 for none."""
    code: Callable[..., Any] | None
    """The function that decides it, or None. The decorator takes it as `module:name`."""
    paper: str
    """Where the Raft paper has it, or nothing."""
    single_entries: bool
    """Whether each message carries one entry at most."""
    groups: Literal[1, 2]
    line: str = ""
    """A part of the deciding line of `code`, which the page marks."""
    learners: int = 0
    """How many of the nodes, the last ones, do not vote at the beginning."""
    joint_consensus: bool = True
    """False switches that rule off, to show what it prevents."""
    pre_vote: bool = True
    """False gives the elections of the Raft paper, which have no pre-vote."""
    term: int = 1
    """The term of the first election."""
    answer: str = ""
    """The answer to `try_this`, which the page shows on request."""
    rule: str = ""
    """The rule that `code` implements, in a sentence or two."""
    timing: bool = False
    """Whether the page has controls for the message delay and the election timeout."""


LESSONS: dict[str, Lesson] = {}


def lesson(
    question: str,
    text: str,
    try_this: str = "",
    *,
    size: int = 3,
    leader: int = 0,
    code: str = "",
    paper: str = "",
    single_entries: bool = False,
    groups: Literal[1, 2] = 1,
    line: str = "",
    learners: int = 0,
    joint_consensus: bool = True,
    pre_vote: bool = True,
    term: int = 1,
    answer: str = "",
    rule: str = "",
    timing: bool = False,
) -> Callable[[Scene], Scene]:
    """Add a lesson with this scene. `Lesson` says what each argument means."""

    def add(scene: Scene) -> Scene:
        name = scene.__name__.replace("_", "-")
        paragraphs = tuple(" ".join(part.split()) for part in text.strip().split("\n\n"))
        LESSONS[name] = Lesson(
            name=name,
            question=question,
            text=paragraphs,
            try_this=try_this,
            scene=scene,
            size=size,
            leader=leader,
            code=_named(code) if code else None,
            paper=paper,
            single_entries=single_entries,
            groups=groups,
            line=line,
            learners=learners,
            joint_consensus=joint_consensus,
            pre_vote=pre_vote,
            term=term,
            answer=answer,
            rule=rule,
            timing=timing,
        )
        return scene

    return add


def _named(code: str) -> Any:
    module, _, name = code.partition(":")
    return reduce(getattr, name.split("."), importlib.import_module(module))


def find(name: str) -> Lesson:
    """Return a lesson by its name or number; ConfigError names similar ones if there is none."""
    numbered = {str(number): it for number, it in enumerate(LESSONS.values(), 1)}
    if found := LESSONS.get(name) or numbered.get(name):
        return found
    raise ConfigError(f"no lesson {name!r}: {_hint(name)}")


def _hint(name: str) -> str:
    if name.isdigit():
        return f"the numbers go from 1 to {len(LESSONS)}"
    # A lesson whose question contains the word, such as "figure8", is a better guess than one with
    # a similar name.
    word = _squeezed(name)
    about = [it.name for it in LESSONS.values() if word and word in _squeezed(it.question)]
    near = about[:3] or difflib.get_close_matches(name, LESSONS, 3, 0.4)
    return f"did you mean {' or '.join(near)}?" if near else f"there are {', '.join(LESSONS)}"


def _squeezed(text: str) -> str:
    return "".join(filter(str.isalnum, text.lower()))
