"""The console sessions of the pages in docs/library, run by a shell at free ports."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import WAIT_S
from tests.docs.pages import DOCS, ROOT, blocks_in
from tests.examples.cluster import EXAMPLES

PORTS = ("700", "710", "720", "800")
"""The pages and the examples append the id of a member to these digits."""
_COMMAND = re.compile(r"^\$ (.*\n(?: .*\n)*)", re.MULTILINE)


def page(name: str) -> str:
    return (DOCS / "library" / name).read_text()


def install_examples(path: Path) -> Callable[[str], str]:
    """Copy the examples with free ports; return the function that puts those into a text."""
    first = choose_base_port(len(PORTS) + 1, 10) // 10 + 1
    pattern = re.compile(rf"\b({'|'.join(PORTS)})(?=\d\b|\$)")

    def with_ports(text: str) -> str:
        return pattern.sub(lambda it: str(first + PORTS.index(it[0])), text)

    (path / "examples").mkdir()
    for example in EXAMPLES.glob("*.py"):
        (path / "examples" / example.name).write_text(with_ports(example.read_text()))
    return with_ports


def follow(text: str, path: Path, then: str = "", packages: str = "") -> None:
    """Run the sessions in a text, and `then`. Each command must succeed and print what is shown."""
    sessions = "".join(blocks_in(text, "console"))
    script = install_examples(path)("".join(_COMMAND.findall(sessions)) + then)
    environment = {
        **os.environ,
        "PATH": os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"])),
        "PYTHONPATH": os.pathsep.join(filter(None, (str(ROOT), str(path / "examples"), packages))),
        "no_proxy": "*",
    }
    output = path / "output"
    with (
        output.open("w") as file,
        subprocess.Popen(
            ["bash", "-ec", script], cwd=path, env=environment, stdout=file, start_new_session=True
        ) as shell,
    ):
        try:
            assert shell.wait(4 * WAIT_S) == 0, output.read_text()
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
    rest = output.read_text()
    for line in _COMMAND.sub("", sessions).splitlines():
        shown = ".*?".join(map(re.escape, line.split("...")))
        found = re.search(shown if line.endswith("}") else f"^{shown}$", rest, re.MULTILINE)
        assert found, (line, rest)
        rest = rest[found.end() :]
