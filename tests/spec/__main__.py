"""Check the models in docs/spec with SPIN, and that SPIN finds planted bugs.

Each run looks at all orders of steps that are possible with so many moves, writes and so on. Needs
`spin` and a C compiler.

    python -m tests.spec           about 10 minutes, up to 2 GiB of memory
    python -m tests.spec --quick   smaller runs, for `make release-check`
    python -m tests.spec relay     only this model
"""

from __future__ import annotations

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from dataclasses import dataclass
from pathlib import Path

MODELS = Path(__file__).parents[2] / "docs" / "spec"
MEMORY_MB = 2000
DEPTH = 100_000
LIMITS = ("Search not completed", "max search depth too small")
"""What SPIN says if it has not looked at all states."""

Bounds = dict[str, int]
"""How much happens in a run: values for the macros of a model."""


@dataclass(slots=True, frozen=True)
class Bug:
    """A planted bug: replacements of texts, each of which occurs exactly once in the model."""

    what: str
    edits: list[tuple[str, str]]
    bounds: Bounds
    stuck: bool = False
    """Whether it lets moves get stuck; otherwise clients see wrong data."""

    def planted(self, model: str) -> str:
        """Return the changed model. ValueError if an old text is not there exactly once."""
        for old, new in self.edits:
            if model.count(old) != 1:
                raise ValueError(f"{self.what} The model has {model.count(old)} times\n{old}")
            model = model.replace(old, new)
        return model


@dataclass(slots=True, frozen=True)
class Result:
    """What SPIN has found."""

    error: str
    """Empty if everything holds."""
    steps: str
    """The steps that lead to the error."""
    states: int


@dataclass(slots=True, frozen=True)
class Spec:
    """A model, and its checks from the TOML file of the same name."""

    model: str
    quick: list[Bounds]
    more: list[Bounds]
    bugs: list[Bug]

    @classmethod
    def load(cls, path: Path) -> Spec:
        """Read the model at this path, and its checks."""
        form = tomllib.loads(Path(__file__).with_name(f"{path.stem}.toml").read_text())

        def named(values: list[int]) -> Bounds:
            return dict(zip(form["names"], values, strict=True))

        usual = named(form["for_bugs"])
        bugs = [Bug(**bug | {"bounds": usual | bug.get("bounds", {})}) for bug in form["bugs"]]
        return cls(
            path.read_text(), [*map(named, form["quick"])], [*map(named, form["more"])], bugs
        )


def specs() -> dict[str, Spec]:
    """Return all models by name."""
    return {path.stem: Spec.load(path) for path in sorted(MODELS.glob("*.pml"))}


def check(model: str, bounds: Bounds, *options: str, shortest: bool = False) -> Result:
    """Look at all states of a model within these bounds, or until the first error.

    Args:
        model: The text of the model.
        bounds: How much happens.
        options: Of SPIN's checker: `-A` looks only for stuck moves, `-E` only for other errors.
        shortest: Find the shortest way to an error, which needs more memory.
    """
    defines = [f"-D{name}={value}" for name, value in bounds.items()]
    with tempfile.TemporaryDirectory(prefix="eraft-spec-") as directory:

        def run(*command: str) -> str:
            done = subprocess.run(
                command, cwd=directory, capture_output=True, text=True, check=False
            )
            if done.returncode:
                raise RuntimeError(f"{' '.join(command)}: {done.stdout}{done.stderr}")
            return done.stdout

        (Path(directory) / "model.pml").write_text(model)
        run("spin", "-a", *defines, "model.pml")
        order = "-DBFS" if shortest else "-DCOLLAPSE"
        flags = ("-DSAFETY", order, f"-DMEMLIM={MEMORY_MB}")
        run("cc", "-O1", "-w", *flags, "-o", "pan", "pan.c")
        found = run("./pan", f"-m{DEPTH}", *options)
        states = re.search(r"(\d+) states, stored", found)
        error = re.search(r"^pan:1: (.*) \(at depth", found, re.MULTILINE)
        if states is None or (error is None and any(limit in found for limit in LIMITS)):
            raise RuntimeError(f"SPIN has not looked at everything: {found}")
        steps = run("spin", "-t", *defines, "model.pml") if error else ""
        return Result(error[1] if error else "", steps, int(states[1]))


def verify(spec: Spec, quick: bool) -> int:
    """Check a model and its planted bugs, and print the results. Return how many are wrong."""
    wrong = 0
    for bounds in spec.quick if quick else spec.quick + spec.more:
        began_s = time.monotonic()
        result = check(spec.model, bounds)
        wrong += bool(result.error)
        much = " ".join(f"{name}={value}" for name, value in bounds.items())
        took_s = time.monotonic() - began_s
        print(
            f"{result.error or 'holds'}: {much}, {result.states} states, {took_s:.0f} s", flush=True
        )
        if result.error:
            print(check(spec.model, bounds, shortest=True).steps)
    for bug in spec.bugs:
        result = check(bug.planted(spec.model), bug.bounds, "-A" if bug.stuck else "-E")
        wrong += not result.error
        print(f"{'found' if result.error else 'NOT FOUND'}: {bug.what}", flush=True)
    return wrong


def main() -> int:
    """Parse the command line; the text of this module explains it."""
    every = specs()
    parser = argparse.ArgumentParser(prog="python -m tests.spec")
    parser.add_argument("model", nargs="?", choices=list(every))
    parser.add_argument("--quick", action="store_true")
    args = parser.parse_args()
    if shutil.which("spin") is None:
        print("tests.spec: there is no `spin`; Debian and Ubuntu have it as a package")
        return 1
    chosen = [every[args.model]] if args.model else every.values()
    return min(sum(verify(spec, args.quick) for spec in chosen), 1)


if __name__ == "__main__":
    sys.exit(main())
