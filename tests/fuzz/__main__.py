"""Fuzzing of parsers and commands in the sanitized build: the program of `make fuzz`."""

import argparse
import subprocess
import sys
from importlib.metadata import distribution
from pathlib import Path
from typing import Final

from tests.fuzz.inputs import INPUT_BYTES
from tests.fuzz.targets import NAMES
from tests.sanitize import environment

CORPORA: Final = Path("build/fuzz-corpus")
FAILED: Final = Path("fuzz-failed")
_HANG_S: Final = 60


def _run(name: str, *arguments: object) -> bool:
    """Run a target in a process of its own, and return whether all inputs have passed."""
    runtime = distribution("atheris").locate_file("asan_with_fuzzer.so")
    command = [sys.executable, "-m", "tests.fuzz.guided", name, CORPORA / name, *arguments]
    # An input uses little memory, and a small quarantine saves page faults.
    variables = environment([str(runtime)], "quarantine_size_mb=16")
    return subprocess.call([str(it) for it in command], env=variables) == 0


def _fuzz(name: str, time_s: float) -> bool:
    print(f"== {name}: {time_s:.0f} s", flush=True)
    FAILED.mkdir(exist_ok=True)
    return _run(
        name,
        CORPORA / name,
        f"-max_total_time={max(1, round(time_s))}",
        f"-max_len={INPUT_BYTES}",
        f"-timeout={_HANG_S}",
        f"-artifact_prefix={FAILED / name}-",
        "-detect_leaks=0",
        "-verbosity=0",
        "-print_final_stats=1",
    )


def _replay(path: Path) -> bool:
    return _run(path.name.partition("-")[0], path, f"-timeout={_HANG_S}")


def main() -> int:
    parser = argparse.ArgumentParser(prog="make fuzz ARGS=", description=__doc__)
    parser.add_argument("--minutes", type=float, required=True, help="for all targets together")
    parser.add_argument("--only", nargs="+", choices=NAMES, default=NAMES, help="these targets")
    parser.add_argument("--replay", nargs="+", type=Path, help=f"only run files of {FAILED}/")
    options = parser.parse_args()
    if options.replay:
        failed = [str(path) for path in options.replay if not _replay(path)]
    else:
        time_s = 60 * options.minutes / len(options.only)
        failed = [name for name in options.only if not _fuzz(name, time_s)]
    print(f"FAILED: {' '.join(failed)}; see {FAILED}/" if failed else "no input has failed")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
