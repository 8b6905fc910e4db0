"""Planted bugs: does the simulator find each of them?

Each file in `mutations/` describes a change of the code that breaks one rule. The change is applied
to a copy of the tree, and seeds are run until one fails. If a module has a compiled twin, the pure
one is changed. The results are recorded in `mutations/found.json`. A bug that seeds cannot show, or
only rarely, names a test, which has to fail. If it has a recorded seed too, `--check` runs the
test, and the full search runs the seeds.

    python -m tests.sim.mutate              all bugs, which takes long; records the results
    python -m tests.sim.mutate --list       each bug, the rule that it breaks, and what finds it
    python -m tests.sim.mutate --check      all bugs, by test or from the recorded seed on
    python -m tests.sim.mutate --check --record    the same, and record the seeds that have drifted
    python -m tests.sim.mutate NAME ...     only these bugs, also with --list or --check

When the simulator changes, the recorded seeds drift: a bug that the first seed found may then need
the third, which costs time until it is recorded. If a bug is no longer found, the simulator
lacks a fault or a check.
"""

from __future__ import annotations

import argparse
import compileall
import json
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from eraft._sources import sources
from tests.sim.attempts import Mode

ROOT = Path(__file__).parents[2]
DIRECTORY = Path(__file__).parent / "mutations"
NOTES = DIRECTORY / "found.json"
SIMULATED = ("eraft", "tests/jobs", "tests/linear", "tests/shardkv", "tests/sim")
SEEDS_LIMIT = 5000
CHECK_LIMIT = 200


@dataclass(slots=True, frozen=True)
class Mutation:
    """A planted bug: replacements of texts, each of which occurs exactly once in its file."""

    name: str
    what: str
    source: str
    edits: tuple[tuple[str, str, str], ...]
    """Path, old and new text."""
    mode: Mode
    """The kind of seeds that can find it."""
    test: str = ""
    """The test that finds it without a search, as FILE::NAME."""
    swarm: bool = False
    """Whether the seeds are those of `tests.sim.swarm`, which draw their own mode."""

    def broken(self, root: Path) -> dict[str, str]:
        """Return the changed files by path. ValueError if an old text is not there exactly once."""
        texts: dict[str, str] = {}
        for path, old, new in self.edits:
            text = texts.get(path) or (root / path).read_text()
            if text.count(old) != 1:
                raise ValueError(f"mutation {self.name}: {path} has {text.count(old)} times\n{old}")
            texts[path] = text.replace(old, new)
        return texts

    @property
    def implementation(self) -> str:
        """The implementation to run: the one that has the bug, otherwise the faster one."""
        paths = [ROOT / path for path, _, _ in self.edits]
        interpreted = any("_pure" in path.parts or path in sources() for path in paths)
        return "python" if interpreted else "cython"


@dataclass(slots=True, frozen=True)
class Found:
    """A seed that fails with a mutation, how many a search from seed 1 took, and the check."""

    seed: int
    seeds: int
    check: str


def mutations() -> dict[str, Mutation]:
    """Return all mutations by name."""
    found = {}
    for path in sorted(DIRECTORY.glob("*.toml")):
        form = tomllib.loads(path.read_text())
        edits = tuple(
            (
                edit.get("path", form["path"]),
                edit["old"].removesuffix("\n"),
                edit["new"].removesuffix("\n"),
            )
            for edit in form["edits"]
        )
        mode = Mode(*(form.get(name, False) for name in Mode._fields))
        finders = form.get("test", ""), form.get("swarm", False)
        found[path.stem] = Mutation(path.stem, form["what"], form["source"], edits, mode, *finders)
    return found


def notes() -> dict[str, Found]:
    """Return the recorded results."""
    return {name: Found(**fields) for name, fields in json.loads(NOTES.read_text()).items()}


def run_broken(mutation: Mutation, *command: str) -> subprocess.CompletedProcess[str]:
    """Run a module with its arguments on a broken copy of the tree."""
    with tempfile.TemporaryDirectory(prefix="eraft-mutation-") as directory:
        tree = Path(directory)
        for part in ("bench", "eraft", "tests") if mutation.test else SIMULATED:
            # Other processes may be writing bytecode, into files with a number at the end.
            ignored = shutil.ignore_patterns("*.c", "*.html", "*.pyc.*", "mutations")
            shutil.copytree(ROOT / part, tree / part, ignore=ignored)
        for file in ("pyproject.toml", "tests/live_limits.py"):
            shutil.copy(ROOT / file, tree / file)
        for path, text in mutation.broken(ROOT).items():
            (tree / path).write_text(text)
        return subprocess.run(
            [sys.executable, "-m", *command],
            cwd=tree,
            env={**os.environ, "ERAFT_IMPL": mutation.implementation, "PYTHONPATH": str(tree)},
            capture_output=True,
            text=True,
            check=False,
        )


def fails_its_test(mutation: Mutation) -> bool:
    """Return whether the test that a mutation names fails on a broken copy of the tree."""
    done = run_broken(mutation, "pytest", "-qx", "--tb=line", mutation.test)
    if done.returncode not in (0, 1) or "NameError" in done.stdout:
        raise RuntimeError(f"mutation {mutation.name}: {done.stdout}{done.stderr}")
    return done.returncode == 1


def hunt(mutation: Mutation, first: int, limit: int) -> Found | None:
    """Run up to `limit` seeds on a broken copy of the tree. Return the first failure, if any."""
    arguments = ["--seed", str(first), "--seeds", str(limit), *mutation.mode.flags]
    module = "tests.sim.swarm" if mutation.swarm else "tests.sim"
    done = run_broken(mutation, module, "--hunt", *arguments)
    if done.returncode not in (0, 1) or not done.stdout:
        raise RuntimeError(f"mutation {mutation.name}: {done.stderr}")
    answer: dict[str, Any] | None = json.loads(done.stdout.splitlines()[-1])
    if answer is None:
        return None
    if answer["why"].startswith(("NameError", "TypeError")):
        raise RuntimeError(f"{mutation.name} or the simulator is broken: {answer['why']}")
    return Found(answer["seed"], answer["seed"] - first + 1, check_of(answer["why"]))


def check_of(why: str) -> str:
    """Return the name of the check that failed, from the error's text."""
    kind, _, message = why.partition(": ")
    if kind == "Violation":
        return message.partition(":")[0]
    if kind == "InvariantViolation":
        return f"eraft's own: {message.splitlines()[0].partition(':')[0]}"
    return f"eraft's own: {kind}"


def described(mutation: Mutation, found: Found | None) -> str:
    """Return two lines: what the bug is, then the rule that it breaks and what has found it."""
    finders = [mutation.test] if mutation.test else []
    if found:
        kind = "swarm seed" if mutation.swarm else "seed"
        finders.append(f'"{found.check}" in {kind} {found.seed}')
    result = f"found by {' and by '.join(finders)}" if finders else "no seed has found it"
    return f"{mutation.name}: {mutation.what}\n    breaks {mutation.source}; {result}"


def main() -> int:
    """Parse the command line; the text of this module explains it."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.mutate")
    parser.add_argument("names", nargs="*")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--record", action="store_true")
    parser.add_argument("--seeds", type=int, default=SEEDS_LIMIT)
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    args = parser.parse_args()
    every, known = mutations(), notes()
    if unknown := set(args.names) - every.keys():
        parser.error(f"no planted bugs: {' '.join(sorted(unknown))}; --list shows all")
    chosen = [every[name] for name in args.names or every]
    if args.list:
        for mutation in chosen:
            print(described(mutation, known.get(mutation.name)))
        return 0

    def attempt(mutation: Mutation) -> Found | str | None:
        """Return the seed or the test that finds a bug."""
        before = known.get(mutation.name)
        if mutation.test and (args.check or before is None):
            return mutation.test if fails_its_test(mutation) else None
        if args.check and before:
            found = hunt(mutation, before.seed, CHECK_LIMIT)
            return found and replace(found, seeds=before.seeds)  # only a search from 1 counts them
        return hunt(mutation, 1, CHECK_LIMIT if args.check else args.seeds)

    for part in SIMULATED:  # once, not in each copy
        compileall.compile_dir(ROOT / part, quiet=1)
    failed = 0
    with ThreadPoolExecutor(args.jobs) as pool:
        for mutation, found in zip(chosen, pool.map(attempt, chosen), strict=True):
            failed += found is None
            result = f"seed {found.seed}, {found.check}" if isinstance(found, Found) else found
            print(f"{mutation.name}: {result or 'NOT FOUND'}", flush=True)
            if not args.check or (args.record and isinstance(found, Found)):
                known.pop(mutation.name, None)
                if isinstance(found, Found):
                    known[mutation.name] = found
                kept = {name: asdict(known[name]) for name in sorted(known) if name in every}
                NOTES.write_text(json.dumps(kept, indent=1) + "\n")
    print(f"{len(chosen)} planted bugs, {failed} not found")
    return min(failed, 1)


if __name__ == "__main__":
    sys.exit(main())
