"""The files and commands of a page in docs/guides, run as its reader would run them.

A code block whose first line is a comment with a file name is that file. A `console` block has
commands and their output; a command that ends with `&` is a worker. The section "Connect in
production" replaces the files and commands of the text before it, and so does the optional one
about a load balancer.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from eraft.tools.supervisor.lifecycle.processes import wait_until
from tests.clients.application import end_group
from tests.clients.library import ANSWER_S, Missing, build_node, install_jars, install_packages
from tests.docs.pages import DOCS, ROOT, blocks_in

GUIDES = DOCS / "guides"
PRODUCTION = "\n## Connect in production\n"
RECOVERY_S = 120.0
OUTAGE_S = 20.0
"""Every production example has to outlive so long a time without a majority."""
LONGER_TIMEOUT_S = 65
"""By which the timeouts of a guide with patience exceed those without it."""
PASSWORD = "a/secret@with:signs"

_BALANCER = re.compile(r"(?s)\n## Connect through a load balancer\n.*?(?=\n## )")
_FILE_NAME = re.compile(r"(?:<\?php\s+)?(?:#|//|--) ([\w/]*\.\w+)\n")
_ADDRESS = re.compile(r"(127\.0\.0\.1|eraft(?:-\d)?)(:|['\"], (?:port: |.port. => )?)[67]379")
_LONG_TIMEOUT = re.compile(r"(?i)(timeout\W+)([78]\d)(?=(?:000)?\b)")
_SCRIPTS = {
    "python": "",
    "celery": "-m celery",
    "dramatiq": "-m dramatiq",
    "huey_consumer": "-m huey.bin.huey_consumer",
    "pytest": "-m pytest",
    "rq": "-m rq.cli",
}
"""The arguments of this Python that stand for the scripts of an activated environment."""


def read(name: str, is_balanced: bool = False) -> str:
    """Return a guide, without its section about a load balancer unless that is wanted."""
    text = (GUIDES / f"{name}.md").read_text()
    return text if is_balanced else _BALANCER.sub("", text)


def with_addresses(text: str, addresses: Mapping[str, str]) -> str:
    """Replace each host that has an address HOST:PORT here, and its port."""

    def replaced(found: re.Match[str]) -> str:
        return addresses[found[1]].replace(":", found[2]) if found[1] in addresses else found[0]

    return _ADDRESS.sub(replaced, text)


def write_files(text: str, directory: Path) -> None:
    for block in blocks_in(text, r"\w+"):
        if name := _FILE_NAME.match(block):
            (directory / name[1]).parent.mkdir(parents=True, exist_ok=True)
            (directory / name[1]).write_text(block)


def workers(text: str) -> list[str]:
    return re.findall(r"(?m)^\$ (.*) &$", blocks_in(text, "console")[-1])


def shell(script: str) -> list[str]:
    """Return the command that runs a script as in an activated environment."""
    functions = [f'{name}() {{ "$0" {words} "$@"; }}' for name, words in _SCRIPTS.items()]
    return ["bash", "-e", "-c", "\n".join([*functions, script]), sys.executable]


@contextmanager
def skipping() -> Iterator[None]:
    """Skip the test if a tool or a package is missing."""
    try:
        yield
    except Missing as why:
        pytest.skip(str(why))


def install_python(_: Path) -> dict[str, str]:
    paths = str(ROOT), install_packages(), install_packages("newest_redis_py")
    return {"PYTHONPATH": os.pathsep.join(paths)}


def install_node(directory: Path) -> dict[str, str]:
    _, program = build_node("bull_producers")
    (directory / "node_modules").symlink_to(Path(program).with_name("node_modules"))
    return {}


def install_java(directory: Path) -> dict[str, str]:
    (directory / "lib").symlink_to(install_jars("java_clients"))
    return {}


def environment(variables: Mapping[str, str]) -> dict[str, str]:
    return {**os.environ, "PYTHONPATH": str(ROOT), "REDIS_PASSWORD": PASSWORD, **variables}


def patience_s(text: str) -> int:
    """Return the patience that a guide tells its reader to give to the nodes."""
    found = re.search(r"patience_s = (\d+)", text)
    return int(found[1]) if found else 0


def without_patience(text: str) -> str:
    """Return a guide for nodes without patience, with the timeouts that the reference gives."""
    text = text.replace("patience_s = 60", "patience_s = 0")
    return _LONG_TIMEOUT.sub(lambda it: f"{it[1]}{int(it[2]) - LONGER_TIMEOUT_S}", text)


def rule_of_app() -> list[str]:
    """Return the command with which the recipe for systemd creates the application's user."""
    (line,) = re.findall(r"ACL SETUSER app .*", (GUIDES.parent / "deploy/systemd.md").read_text())
    return [f">{PASSWORD}" if it.startswith(">") else it for it in shlex.split(line)]


class Guide(ExitStack):
    """A context in which the files of a guide exist and its workers run."""

    def __init__(
        self,
        text: str,
        directory: Path,
        hosts: Mapping[str, str],
        variables: Mapping[str, str],
        prefix: Sequence[str] = (),
    ) -> None:
        """`hosts` has the addresses for those of the text. `prefix` comes before each command."""
        super().__init__()
        self._directory, self._log = directory, directory / "workers.log"
        self._prefix = prefix
        self._sent = directory / "sender.log"
        self._variables = environment(variables)
        text = with_addresses(text, hosts)
        write_files(text, directory)
        lines = blocks_in(text, "console")[-1].splitlines()
        commands = [it.removeprefix("$ ") for it in lines if it.startswith("$ ")]
        self._workers = workers(text)
        self._script = "\n".join(it for it in commands if not it.endswith(" &"))
        self._output = [it for it in lines if not it.startswith("$ ")]
        self._log.touch()

    def start_workers(self) -> None:
        with self._log.open("a") as log:
            for worker in self._workers:
                self._start(worker, log.fileno(), log.fileno())

    def start_sender(self, script: str) -> None:
        """Start an application that keeps its client, and prints "ok" after each round trip."""
        with self._sent.open("w") as sent, self._log.open("a") as log:
            self._start(script, sent.fileno(), log.fileno())

    def await_round_trips(self, count: int) -> None:
        """Wait until the sender has made `count` more round trips."""

        def made() -> int:
            return self._sent.read_text().splitlines().count("ok")

        goal = made() + count
        assert wait_until(lambda: made() >= goal, RECOVERY_S), self._log.read_text()

    def check(self) -> None:
        """Run the commands. They must succeed, and print the output that the page shows, if any."""
        process = self._start(self._script, subprocess.PIPE, subprocess.PIPE)
        try:
            output, errors = process.communicate(timeout=ANSWER_S)
        finally:
            print(self._log.read_text())
        assert process.returncode == 0, (output + errors).decode()
        assert not self._output or output.decode().splitlines() == self._output

    def _start(self, script: str, stdout: int, stderr: int) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            [*self._prefix, *shell(script)],
            cwd=self._directory,
            env=self._variables,
            process_group=0,  # workers fork
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=stderr,
        )
        self.enter_context(process)
        self.callback(end_group, process)
        return process
