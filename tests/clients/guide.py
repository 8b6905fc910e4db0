"""The files and commands of a page in docs/guides, run as its reader would run them.

A code block whose first line is a comment with a file name is that file. A `console` block has
commands and their output; a command that ends with `&` is a worker. The section "Connect in
production" replaces the files and commands of the text before it.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from eraft.cli.lifecycle.processes import wait_until
from tests.clients.application import end_group
from tests.clients.library import ANSWER_S
from tests.docs.pages import DOCS, blocks_in

GUIDES = DOCS / "guides"
PRODUCTION = "\n## Connect in production\n"
RECOVERY_S = 120.0

_FILE_NAME = re.compile(r"(?:#|//|--) (\w+\.\w+)\n")
_ADDRESS = re.compile(r"(127\.0\.0\.1|eraft(?:-\d)?)(:|\", |\", port: )[67]379")
_SCRIPTS = {"python": "", "celery": "-m celery", "rq": "-m rq.cli", "pytest": "-m pytest"}
"""The arguments of this Python that stand for the scripts of an activated environment."""


class Guide(ExitStack):
    """A context in which the files of a guide exist and its workers run."""

    def __init__(
        self, text: str, directory: Path, ports: Mapping[str, int], variables: Mapping[str, str]
    ) -> None:
        """`ports` has the port at 127.0.0.1 that replaces each host of the text."""
        super().__init__()
        self._directory, self._log = directory, directory / "workers.log"
        self._sent = directory / "sender.log"
        self._variables = {**os.environ, **variables}
        text = _ADDRESS.sub(lambda it: f"127.0.0.1{it[2]}{ports[it[1]]}", text)
        for block in blocks_in(text, r"\w+"):
            if name := _FILE_NAME.match(block):
                (directory / name[1]).write_text(block)
        lines = blocks_in(text, "console")[-1].splitlines()
        commands = [it.removeprefix("$ ") for it in lines if it.startswith("$ ")]
        self._workers = [it.removesuffix(" &") for it in commands if it.endswith(" &")]
        self._script = "\n".join(it for it in commands if not it.endswith(" &"))
        self._output = [it for it in lines if not it.startswith("$ ")]
        self._log.touch()

    def start_workers(self, supervised: bool = False) -> None:
        """Start the workers. A supervised worker starts again when it exits."""
        with self._log.open("a") as log:
            for worker in self._workers:
                script = f"while :; do {worker} || :; sleep 1; done" if supervised else worker
                self._start(script, log.fileno(), log.fileno())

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
        functions = [f'{name}() {{ "$0" {words} "$@"; }}' for name, words in _SCRIPTS.items()]
        process = subprocess.Popen(
            ["bash", "-e", "-c", "\n".join([*functions, script]), sys.executable],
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
