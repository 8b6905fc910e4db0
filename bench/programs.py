"""External programs of the benchmarks: installed ones, compiled ones, and the Python build."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

from eraft.errors import ConfigError
from eraft.tools.failures import CommandFailed

BUILD = Path(__file__).parent.parent / "build"
NATIVE = Path(__file__).parent / "native"
COMPILER = ("cc", "-std=gnu11", "-O2", "-pthread", "-Wall", "-Wextra")


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def program(name: str) -> str:
    """Return the path of an installed program; ConfigError if it is missing."""
    found = shutil.which(name)
    if found is None:
        raise ConfigError(f"{name} is not installed; this comparison needs it")
    return found


def compiled(name: str, *options: str, variant: str = "", into: Path = BUILD / "native") -> str:
    """Compile a program of `bench/native` unless that is done, and return its path.

    A `variant` keeps a build with other options under a name of its own.
    """
    made = into / (name + variant)
    newest_s = max(source.stat().st_mtime for source in NATIVE.iterdir())
    if not made.exists() or made.stat().st_mtime < newest_s:
        into.mkdir(parents=True, exist_ok=True)
        # Another run may start the old one meanwhile.
        new = made.with_suffix(f".{os.getpid()}")
        command = [program(COMPILER[0]), *COMPILER[1:], str(NATIVE / f"{name}.c"), *options, "-lm"]
        done = subprocess.run(
            [*command, "-o", str(new)], capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise CommandFailed(f"{' '.join(command)}:\n{done.stderr}")
        new.replace(made)
    return str(made)


def has_header(name: str) -> bool:
    """Return whether the C compiler finds a header."""
    command = [program(COMPILER[0]), "-E", "-include", name, "-x", "c", os.devnull]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def python_build(arguments: str | None = None, prefix: str = sys.base_prefix) -> str:
    """Return the version of this Python, and whether it was built for speed."""
    if arguments is None:
        arguments = str(sysconfig.get_config_var("CONFIG_ARGS"))
    options = {"PGO": "--enable-optimizations", "LTO": "--with-lto"}
    # Distributions build theirs with both, and Debian does not say so in sysconfig.
    missing = [name for name, it in options.items() if it not in arguments and prefix != "/usr"]
    built = f"without {' and '.join(missing)}, so slower" if missing else "with PGO and LTO"
    return f"Python {platform.python_version()} {built}"
