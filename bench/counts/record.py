"""The counts that the repository records, and the check of a release against them."""

from __future__ import annotations

import json
import platform
import re
import ssl
import sys
import tomllib
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import NamedTuple

from bench.clients import output
from bench.counts.report import spreads, total, typical
from bench.counts.runs import Case, Counts
from bench.programs import program, python_build
from eraft._impl import resp
from eraft.errors import ConfigError
from eraft.tools.failures import CommandFailed

FILE = Path(__file__).with_name("recorded.toml")
RUNS = 3
MIN_TOLERANCE = 0.03
PACKAGES = ("Cython", "uvloop", "lupa", "rocksdict")
COMMAND = "make bench-counts ARGS=--record"
OTHER_TOOLCHAIN = f"""\
Counts of two toolchains cannot be compared. Count the recorded commit with this one instead:
  git worktree add ../recorded $(git log -1 --format=%h bench/counts/{FILE.name})
  make -C ../recorded build
  make bench-counts ARGS="--check --against ../recorded"
If that passes, and releases use this toolchain from now on, run `{COMMAND}`."""


class Entry(NamedTuple):
    instructions: int
    spread: float


def summarize(runs: list[Counts]) -> dict[Case, Entry]:
    counts = typical(runs)
    return {
        case: Entry(round(total(counts[case])), round(spread, 4))
        for case, spread in spreads(runs).items()
    }


def toolchain() -> dict[str, str]:
    """Return the versions of all that changes a count, apart from eraft."""
    # The module names the compiler that has built it, which need not be today's `cc`.
    compilers = re.findall(rb"(?:GCC: |clang version )[ -~]+", Path(resp.__file__).read_bytes())
    return {
        "machine": platform.machine(),
        "python": f"{python_build()}, in {sys.base_prefix}",
        "compiler": b", ".join(sorted(set(compilers))).decode(),
        "libc": " ".join(platform.libc_ver()),
        "openssl": ".".join(map(str, ssl.OPENSSL_VERSION_INFO[:2])),
        "valgrind": output([program("valgrind"), "--version"]).strip(),
        **{name.lower(): metadata.version(name) for name in PACKAGES},
    }


@dataclass(slots=True, frozen=True)
class Record:
    toolchain: dict[str, str]
    entries: dict[Case, Entry]

    @classmethod
    def read(cls, path: Path) -> Record:
        if not path.exists():
            raise ConfigError(f"no counts are recorded: run `{COMMAND}`")
        tables = tomllib.loads(path.read_text())
        entries = {
            Case(load, role): Entry(**entry)
            for load, roles in tables["counts"].items()
            for role, entry in roles.items()
        }
        return cls(tables["toolchain"], entries)

    def write(self, path: Path) -> None:
        lines = [f"# Written by `{COMMAND}`: see docs/internals/measuring.md.", "", "[toolchain]"]
        lines += (f"{name} = {json.dumps(version)}" for name, version in self.toolchain.items())
        lines += ["", "[counts]"]
        lines += (
            f"{load}.{role} = {{ instructions = {it.instructions:_}, spread = {it.spread:.4f} }}"
            for (load, role), it in self.entries.items()
        )
        path.write_text("\n".join(lines) + "\n")

    def check_toolchain(self, present: dict[str, str]) -> None:
        """Raise ConfigError unless the counts were recorded with this toolchain."""
        differences = "".join(
            f"  {name}: {self.toolchain.get(name)}, but here {version}\n"
            for name, version in present.items()
            if self.toolchain.get(name) != version
        )
        if differences:
            raise ConfigError(f"the counts were recorded with\n{differences}{OTHER_TOOLCHAIN}")


def check(counts: Counts, entries: dict[Case, Entry]) -> None:
    """Raise CommandFailed if a count exceeds its entry by more than the spread, or has no entry."""
    faults = "".join(
        f"  {case.load}, {case.role}: {fault}\n"
        for case, profile in counts.items()
        if (fault := _fault(total(profile), entries.get(case)))
    )
    if faults:
        raise CommandFailed(
            f"these counts do not pass:\n{faults}`--against OLDER --top 20` shows where they have"
            f" risen. If that is intended, run `{COMMAND}`."
        )


def _fault(instructions: float, entry: Entry | None) -> str:
    if entry is None:
        return "there is no earlier count"
    rise, tolerance = instructions / entry.instructions - 1, max(entry.spread, MIN_TOLERANCE)
    if rise <= tolerance:
        return ""
    return f"{rise:.1%} above {entry.instructions:,}, and {tolerance:.1%} is allowed"
