"""Check of the installed packages at the start of a node.

Some dependencies are imported only with certain settings. Without this check a node that lacks one
would look healthy until, for example, TLS is turned on. This module imports only the standard
library, so it also works when the others cannot be imported.
"""

import re
import shlex
import sys
from importlib import metadata
from importlib.util import find_spec
from typing import Final

from eraft.errors import ConfigError

_NAME: Final = re.compile(r"[\w.-]+")
_MINIMUM: Final = re.compile(r">=\s*([\d.]+)")
_RELEASE: Final = re.compile(r"[\d.]*")
_MODULES: Final = {"lupa": "lupa.lua51"}
"""The module that eraft needs of a package, where a build of the package may lack it."""
_NOT_FOR_NODES: Final = ("msgpack", "redis")
"""These dependencies are not checked: only clients, tools and replicated objects import them."""


def check() -> None:
    """Raise ConfigError, with the command that mends it, if a dependency is missing or too old.

    A version above the declared range passes: it may well work, and the operator has chosen it.
    """
    problems = {it: problem for it in _requirements() if (problem := _problem(it))}
    if problems:
        command = shlex.join([sys.executable, "-m", "pip", "install", *problems])
        raise ConfigError(f"{', '.join(problems.values())}. Install what eraft needs: {command}")


def _requirements() -> list[str]:
    """Return the dependencies in pyproject.toml, as the installation of eraft has recorded them."""
    try:
        declared = metadata.requires("eraft") or []
    except metadata.PackageNotFoundError:  # a source tree on the path
        return []
    needed = [it for it in declared if ";" not in it]  # the others belong to extras
    return [it for it in needed if _NAME.findall(it)[0] not in _NOT_FOR_NODES]


def _problem(requirement: str) -> str:
    """Return why a requirement such as `lupa<3,>=2.4` is not met, "" if it is."""
    name = _NAME.findall(requirement)[0]
    package = name.replace("-", "_")
    if find_spec(package) is None:
        return f"{name} is not installed"
    try:
        version = metadata.version(name)
    except metadata.PackageNotFoundError:  # a copy without metadata has no known version
        return ""
    if any(_release(version) < _release(it) for it in _MINIMUM.findall(requirement)):
        return f"{name} {version} is too old"
    module = _MODULES.get(name, package)
    return "" if find_spec(module) else f"this build of {name} lacks {module}: uninstall it"


def _release(version: str) -> tuple[int, ...]:
    """Return the leading numbers of a version without trailing zeros: (2, 4) for 2.4.0rc1."""
    numbers = [int(it) for it in _RELEASE.findall(version)[0].split(".") if it]
    while numbers and not numbers[-1]:
        numbers.pop()
    return tuple(numbers)
