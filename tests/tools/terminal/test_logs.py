"""The lines of the log: what operators, programs and systemd's journal make of them."""

import json
import logging
import os
import subprocess
import sys

import pytest

from eraft.tools.terminal import logs

NAMED_IN_LATIN_1 = os.fsdecode(b"/data/m\xfcnchen")


def event(message: str, level: int = logging.ERROR, error: Exception | None = None):
    record = logging.LogRecord("eraft.node", level, "", 0, "node %d: %s", (3, message), None)
    record.created, record.msecs = 1_700_000_000.0421, 42.1
    if error is not None:
        record.exc_info = type(error), error, None
    return record


def test_a_line_says_when_how_bad_and_which_node():
    line = logs.TextFormatter("2").format(event("gone"))
    assert line == "2023-11-14T22:13:20.042Z ERROR [node 2] node 3: gone"
    assert logs.TextFormatter().format(event("x")) == "2023-11-14T22:13:20.042Z ERROR node 3: x"


def test_json_says_the_same():
    line = logs.JsonFormatter("2").format(event("a\nb", error=OSError(5, "Input/output error")))
    assert "\n" not in line
    found = json.loads(line)
    assert found.pop("error") == "OSError: [Errno 5] Input/output error"
    assert found == {
        "time": "2023-11-14T22:13:20.042Z",
        "level": "error",
        "message": "node 3: a\nb",
        "part": "eraft.node",
        "node": 2,
    }
    assert "node" not in json.loads(logs.JsonFormatter().format(event("x")))


def test_text_from_outside_is_neither_a_line_nor_a_command_for_the_terminal():
    text = "a\n2023-11-14T22:13:20.042Z INFO all is well\x1b[2J\x9b"
    line = logs.TextFormatter().format(event(text, error=ValueError("\x1b[2J")))
    first, *others = line.splitlines()
    assert first.endswith("a\\n2023-11-14T22:13:20.042Z INFO all is well\\x1b[2J\\x9b")
    assert others == ["ValueError: \\x1b[2J"]


def test_a_name_that_is_not_utf_8_can_be_logged_as_json():
    line = logs.JsonFormatter().format(event(NAMED_IN_LATIN_1))
    assert json.loads(line)["message"] == "node 3: /data/m\\udcfcnchen"


@pytest.mark.slow
@pytest.mark.parametrize("log_format", ["text", "json"])
def test_the_journal_learns_the_priority_of_each_line(tmp_path, log_format):
    program = (
        "import logging\n"
        "from eraft.tools.terminal import logs\n"
        f"logs.start({log_format!r})\n"
        "logger = logging.getLogger('eraft.node')\n"
        "logger.info('starts')\n"
        "logger.warning('low')\n"
        "logger.error('stops', exc_info=ValueError('why'))\n"
    )

    def lines(name, stream_of_journal):
        with (tmp_path / name).open("w+") as stream:
            stat = os.fstat(stream.fileno())
            connected = f"{stat.st_dev}:{stat.st_ino}" if stream_of_journal else "8:1"
            subprocess.run(
                [sys.executable, "-P", "-c", program],
                stderr=stream,
                env={**os.environ, "JOURNAL_STREAM": connected},
                check=True,
            )
            stream.seek(0)
            return stream.read().splitlines()

    found = lines("journal", True)
    assert {line[:3] for line in found[2:]} == {"<3>"}
    assert [line[:3] for line in found[:2]] == ["<6>", "<4>"]
    assert not any(line.startswith("<") for line in lines("file", False))


@pytest.mark.slow
def test_a_log_file_gets_no_priorities_although_the_journal_has_standard_error(tmp_path) -> None:
    program = (
        "import logging, sys; from eraft.tools.terminal import logs;"
        "logs.start('text', file=sys.argv[1]); logging.getLogger('eraft').info('ready')"
    )
    with (tmp_path / "journal").open("w") as stream:
        stat = os.fstat(stream.fileno())
        subprocess.run(
            [sys.executable, "-P", "-c", program, tmp_path / "log"],
            stderr=stream,
            env={**os.environ, "JOURNAL_STREAM": f"{stat.st_dev}:{stat.st_ino}"},
            check=True,
        )
    assert (tmp_path / "log").read_text()[:4].isdecimal()
