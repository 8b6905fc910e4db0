"""The control groups (cgroups) that limit this process, as far as the process can see them.

Version 1 has a tree of groups for each controller, version 2 one for all; a machine may have both.
`/proc/self/cgroup` names the process's group in each tree, and `/proc/self/mountinfo` says which
part of a tree is mounted where. In a container both often begin at the container's own group.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

MACHINE = Path("/")

_MOUNT = re.compile(
    r"(?:\S+ ){3}(?P<top>\S+) (?P<where>\S+) .* - cgroup(?P<version>2?) \S* (?P<options>\S+)"
)


def groups(controller: str, machine: Path = MACHINE) -> Iterator[Path]:
    """Yield the directories of the process's own group, and then of each group above it."""
    own = {}
    for line in lines(machine / "proc/self/cgroup"):
        names, _, group = line.partition(":")[2].partition(":")
        own.update(dict.fromkeys(names.split(","), group))  # "" stands for version 2
    for mount in filter(None, map(_MOUNT.match, lines(machine / "proc/self/mountinfo"))):
        top = _unescaped(mount["top"])
        where = _unescaped(mount["where"])
        name = "" if mount["version"] else controller
        if name in own and (not name or name in mount["options"].split(",")):
            mounted = machine / where.lstrip("/")
            for path in _upwards(_names(own[name]), _names(top), mounted, machine):
                yield mounted.joinpath(*path)


def oom_kills(machine: Path = MACHINE) -> int:
    """Return how many processes of the own group the kernel has killed when out of memory (OOM).

    0 if that cannot be known.
    """
    for group in groups("memory", machine):
        for file in ("memory.events", "memory.oom_control"):
            for line in lines(group / file):
                if line.startswith("oom_kill "):
                    return int(line.split()[1])
    return 0


def lines(path: Path) -> list[str]:
    """Return the lines of a file of the kernel, [] if there is no such file."""
    try:
        return path.read_text(errors="surrogateescape").splitlines()
    except OSError:
        return []


def _upwards(own: list[str], top: list[str], mounted: Path, machine: Path) -> Iterator[list[str]]:
    """Yield a group and those above it as paths below `mounted`, the mount point of `top`."""
    below = own[len(top) :]
    # In a cgroup namespace, a mount from outside shows its top only as `/..`, without names.
    if top and {*top} == {".."}:
        below = _found(own, len(top), mounted, machine)
    elif own != top + below or ".." in below:
        below = []  # the process's own group is not mounted
    for depth in range(len(below), -1, -1):
        yield below[:depth]


def _found(own: list[str], above: int, mounted: Path, machine: Path) -> list[str]:
    """Return the path of the process's group below `mounted`, [] if it is not found there.

    The root of the cgroup namespace lies at the depth `above` under the mount point, and `own` is
    the group's path from that root. The namespace hides the names down to its root. So each
    directory of that depth is tried, until `own` below it lists this process.
    """
    # This list has the process's id, or is empty if the file cannot be read.
    pid = [line.split()[0] for line in lines(machine / "proc/self/stat")]
    for hidden in mounted.glob("/".join("*" * above)):
        if {*pid} & {*lines(hidden.joinpath(*own, "cgroup.procs"))}:
            return [*hidden.relative_to(mounted).parts, *own]
    return []


def _names(group: str) -> list[str]:
    return [*filter(None, group.split("/"))]


def _unescaped(field: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), field)
