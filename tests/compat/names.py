"""Print the commands, flags, settings and names of the eraft that runs this file, a line for each.

It uses nothing from this tree but itself, so that the Python of any release can run it.
"""

import argparse
import dataclasses
import enum
import importlib
import inspect
import re
import types
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import eraft
from eraft.cli import main
from eraft.node.options import NodeOptions

MODULES = (
    *("eraft", "eraft.errors", "eraft.types", "eraft.host", "eraft.storage.machine"),
    "eraft.objects",
    "eraft.client",
    "eraft.client.asyncio",
    *("eraft.raft", "eraft.raft.quorum", "eraft.raft.confchange"),
)
"""What docs/ and examples/ import from."""
LIMITS = ("HOSTED_PAYLOAD_BYTES", "ANSWER_DEADLINE_S")
RETURNED = ("Fetch", "PeerStatus", "Ready", "Restored", "RoleChange", "SnapshotOffer", "Status")
"""Classes that programs get and do not make: their constructors can change."""
OPTIONAL = "may be left out"


def commands(parser: argparse.ArgumentParser, path: str) -> Iterator[str]:
    yield path
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, inner in action.choices.items():
                yield from commands(inner, f"{path} {name}")
            continue
        value = "" if action.nargs == 0 else "="
        for name in action.option_strings or [f"<{action.metavar or action.dest}>"]:
            yield f"{path} {name}{value}"
            if not action.required:
                yield f"{path} {name}{value} {OPTIONAL}"


def settings() -> Iterator[str]:
    hints = typing.get_type_hints(NodeOptions)
    for field in dataclasses.fields(NodeOptions):
        yield f"setting {field.name}: {hints[field.name].__name__}"


def variables() -> Iterator[str]:
    for path in Path(eraft.__file__).parent.rglob("*.py"):
        yield from (
            f"variable {name}" for name in re.findall(r"\bERAFT_[A-Z_]+\b", path.read_text())
        )


def arguments(path: str, function: Any) -> Iterator[str]:
    try:
        parameters = inspect.signature(function).parameters.values()
    except ValueError:  # the constructor of an exception
        return
    index = 0
    for it in parameters:
        if it.name in ("self", "cls"):
            continue
        if it.kind != it.POSITIONAL_ONLY:
            yield f"{path}({it.name}=)"
        if it.kind != it.KEYWORD_ONLY:
            index += 1
            yield f"{path}({it.name}) is argument {index}"
        if it.default is not it.empty:
            yield f"{path}({it.name}) {OPTIONAL}"


def members(path: str, it: type) -> Iterator[str]:
    if issubclass(it, enum.Enum):
        yield from (f"{path}.{name} = {one.value!r}" for name, one in it.__members__.items())
        return
    if issubclass(it, Exception):  # programs catch them by their bases
        yield from (f"{path} is a {base.__name__}" for base in it.__mro__[1:-3])
    if it.__name__ not in RETURNED:
        yield from arguments(path, it)
    foreign = {
        name
        for base in it.__mro__
        if not base.__module__.startswith("eraft")
        for name in {*vars(base)} | {*getattr(base, "__annotations__", ())}
    }
    # A base class in `_shared` declares fields only for the compiled code, and promises none.
    bases = [base for base in it.__mro__ if not base.__module__.startswith("eraft._shared")]
    annotated = {name for base in bases for name in getattr(base, "__annotations__", ())}
    for name in ({*dir(it)} | annotated) - foreign:
        if not name.startswith("_"):
            one = inspect.getattr_static(it, name, None)
            one = getattr(one, "__func__", one)
            one = getattr(one, "function", one)  # a method with @write or @read
            yield f"{path}.{name}"
            if inspect.isfunction(one):
                yield from arguments(f"{path}.{name}", one)


def names() -> Iterator[str]:
    for module_name in MODULES:
        module = importlib.import_module(module_name)
        for name in getattr(module, "__all__", vars(module)):
            it = getattr(module, name)
            own = getattr(it, "__module__", module_name) == module_name or hasattr(
                module, "__all__"
            )
            if name.startswith("_") or isinstance(it, types.ModuleType) or not own:
                continue
            path = f"{module_name}.{name}"
            yield path
            if inspect.isclass(it):
                yield from members(path, it)
            elif inspect.isfunction(it):
                yield from arguments(path, it)
    limits = importlib.import_module("eraft.limits")
    yield from (f"eraft.limits.{name}" for name in LIMITS if hasattr(limits, name))


if __name__ == "__main__":
    found = {*commands(main.build_parser(), "eraft"), *settings(), *variables(), *names()}
    print("\n".join(found))
