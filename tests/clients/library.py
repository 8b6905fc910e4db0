"""Stock client libraries as processes that execute commands.

They are redis-py, go-redis, ioredis and node-redis, and for Sentinel also Jedis and Lettuce.

The programs are built with the toolchains of their languages. What these download and build stays
outside the tree, in the user's cache. An entry of the cache is complete, or does not exist.
"""

from __future__ import annotations

import fcntl
import hashlib
import itertools
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from typing import IO, Any, NamedTuple, Self

HERE = Path(__file__).parent
CACHE = (
    Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "eraft-clients" / "complete"
)
GO_MODULES = {
    "go_redis": "github.com/redis/go-redis/v9",
    "asynq": "github.com/hibiken/asynq",
    "rueidis": "github.com/redis/rueidis",
    "redsync": "github.com/go-redsync/redsync/v4",
}
BUILD_S = 600.0
ANSWER_S = 120.0
"""Much longer than any library tries a command."""


class Missing(Exception):
    """A toolchain or a package that cannot be had here. The text says which."""


class Reply(NamedTuple):
    """The value that the application got, or the text of its error."""

    value: Any
    error: str | None


def build_redis_py() -> list[str]:
    return [sys.executable, str(HERE / "redis_py.py")]


def build_go(name: str) -> list[str]:
    def install(source: Path, place: Path) -> None:
        download(["go", "mod", "download", GO_MODULES[name]], source)
        run(["go", "build", "-o", str(place / name), "."], source)

    return [str(cached(name, install) / name)]


def build_java(name: str) -> list[str]:
    return ["java", "-cp", f"{install_jars(name)}/*", str(HERE / name / "Main.java")]


def install_jars(name: str) -> Path:
    """Return a directory with the dependencies of the Maven project in the folder `name`."""

    def install(source: Path, place: Path) -> None:
        copy = ("dependency:copy-dependencies", f"-DoutputDirectory={place}")
        download(["mvn", "--quiet", "--batch-mode", *copy], source)

    require("javac")  # `java` runs a source file only if it is part of a JDK
    return cached(name, install)


def build_node(name: str) -> list[str]:
    def install(source: Path, place: Path) -> None:
        for file in ("package.json", "package-lock.json", "main.js"):
            shutil.copy(source / file, place)
        download(["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"], place)

    require("node")
    return ["node", str(cached(name, install) / "main.js")]


LIBRARIES: dict[str, Callable[[], list[str]]] = {
    "redis-py": build_redis_py,
    "go-redis": partial(build_go, "go_redis"),
    "ioredis": partial(build_node, "ioredis"),
    "node-redis": partial(build_node, "node_redis"),
}
SENTINEL_LIBRARIES: dict[str, Callable[[], list[str]]] = {
    "jedis": lambda: [*build_java("java_clients"), "jedis"],
    "lettuce": lambda: [*build_java("java_clients"), "lettuce"],
}
"""Their programs work only with sentinels."""


def build(name: str) -> list[str]:
    """Return the command that starts the program, after building it if necessary.

    Raises:
        Missing: the toolchain is not installed, or its registry cannot be reached.
    """
    return (LIBRARIES | SENTINEL_LIBRARIES)[name]()


def install_packages(name: str = "python_libraries") -> str:
    """Return a directory with the packages that the folder `name` lists. It is not on the path.

    Raises:
        Missing: pip cannot get them.
    """

    def install(source: Path, place: Path) -> None:
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        download([*pip, "--no-deps", "--target", str(place), "-r", "requirements.txt"], source)

    # Some packages are compiled for one version of Python.
    return str(cached(name, install, sys.implementation.cache_tag))


def cached(name: str, install: Callable[[Path, Path], None], variant: str = "") -> Path:
    """Return the cache's directory for the sources in the folder `name`.

    If there is none, `install(source, place)` fills a temporary directory, which is renamed when
    it is complete. So an interrupted installation is never taken for a finished one.
    """
    entry = cache_entry(name, variant)
    if entry.exists():  # the installation of another entry can hold the lock for minutes
        return entry
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:  # tests run in several processes
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not entry.exists():
            for leftover in CACHE.glob("*.partial"):
                shutil.rmtree(leftover, ignore_errors=True)
            # A new name each time: the installer of a killed run may still write to the old one.
            place = Path(tempfile.mkdtemp(".partial", dir=CACHE))
            install(HERE / name, place)
            place.rename(entry)
    return entry


def cache_entry(name: str, variant: str = "") -> Path:
    files = [path.read_bytes() for path in sorted((HERE / name).glob("*")) if path.is_file()]
    digest = hashlib.sha256(b"".join(files) + variant.encode()).hexdigest()[:12]
    return CACHE / f"{name}-{digest}"


def require(tool: str) -> None:
    if not shutil.which(tool):
        raise Missing(f"{tool} is not installed")


def download(command: list[str], directory: Path) -> None:
    require(command[0])
    try:
        run(command, directory)
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        lines = str(error.stderr or error).strip().splitlines()
        raise Missing(f"{' '.join(command[:3])} failed: {lines[-1]}") from error


def run(command: list[str], directory: Path) -> None:
    subprocess.run(
        command, cwd=directory, timeout=BUILD_S, check=True, capture_output=True, text=True
    )


class Library:
    """A context with one client of a library, which any number of threads may use."""

    def __init__(
        self, name: str, addresses: Iterable[str], log: IO[Any], prefix: Iterable[str] = ()
    ) -> None:
        """Start the program. `prefix` are the words before its command line."""
        self.name = name
        self._process = subprocess.Popen(
            [*prefix, *build(name), *addresses],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
        )
        self._numbers = itertools.count()
        self._waiting: dict[int, Future[list[Reply]]] = {}
        self._lock = threading.Lock()
        self._reader = threading.Thread(target=self._read, name=f"replies of {name}", daemon=True)

    def __enter__(self) -> Self:
        self._reader.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._reader.join()
        self._process.communicate()

    def execute(self, *commands: tuple[str | int, ...]) -> list[Reply]:
        """Execute a command, or several as one pipeline. Return the reply to each."""
        answer: Future[list[Reply]] = Future()
        number = next(self._numbers)
        self._waiting[number] = answer
        words = [[str(word) for word in command] for command in commands]
        assert self._process.stdin is not None
        with self._lock:
            self._process.stdin.write(json.dumps([number, words]) + "\n")
            self._process.stdin.flush()
        return answer.result(ANSWER_S)

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            number, replies = json.loads(line)
            self._waiting.pop(number).set_result([Reply(*reply) for reply in replies])
        for answer in self._waiting.values():
            answer.set_exception(ConnectionResetError(f"{self.name} has ended"))
