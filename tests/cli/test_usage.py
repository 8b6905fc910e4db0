"""Help, versions and wrong usage: exit status 0 and 2."""

import os
import re
import subprocess
import sys

import pytest

import eraft
from eraft.cli.main import GROUPS, MODULES
from tests.cli import local
from tests.cli.local import ERAFT

COMMANDS = [
    ["init"],
    ["serve"],
    ["cluster"],
    ["cluster", "start"],
    ["cluster", "stop"],
    ["cluster", "status"],
    ["cluster", "kill"],
    ["cluster", "restart"],
    ["cluster", "pause"],
    ["cluster", "resume"],
    ["meta"],
    ["meta", "join"],
    ["meta", "open"],
    ["meta", "query"],
    ["meta", "leave"],
    ["meta", "log"],
    ["meta", "move"],
    ["meta", "rebalance"],
    ["meta", "weight"],
    ["meta", "cancel"],
    ["meta", "pause"],
    ["meta", "resume"],
    ["meta", "rate"],
    ["status"],
    ["log"],
    ["log", "show"],
    ["demo"],
    ["learn"],
]


def test_version_names_the_implementation(cli):
    result = cli("--version")
    assert result.status == 0
    assert result.out == f"eraft {eraft.__version__} ({eraft.IMPL})\n"


def _run(*words, buffered, **streams):
    environment = {name: text for name, text in os.environ.items() if name != "PYTHONUNBUFFERED"}
    if not buffered:
        environment["PYTHONUNBUFFERED"] = "1"
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE} | streams
    return subprocess.run([*ERAFT, *words], env=environment, check=False, **streams)


@pytest.fixture
def unread():
    """Return the end of a pipe that nobody reads."""
    reader, writer = os.pipe()
    os.close(reader)
    yield writer
    os.close(writer)


@pytest.fixture
def full():
    with open("/dev/full", "wb") as device:
        yield device


BUFFERED = pytest.mark.parametrize("buffered", [True, False], ids=["buffered", "unbuffered"])
PRINTING = [["--help"], ["cluster", "start", "--help"], ["--version"]]


@pytest.mark.slow
@BUFFERED
@pytest.mark.parametrize("words", PRINTING, ids=" ".join)
def test_a_reader_that_closes_the_pipe_is_no_error(words, buffered, unread):
    result = _run(*words, buffered=buffered, stdout=unread)
    assert (result.returncode, result.stderr) == (0, b"")


@pytest.mark.slow
@BUFFERED
@pytest.mark.parametrize("words", PRINTING, ids=" ".join)
def test_output_that_cannot_be_written_is_status_1(words, buffered, full):
    result = _run(*words, buffered=buffered, stdout=full)
    assert result.returncode == 1
    assert result.stderr == b"eraft: standard output: No space left on device\n"


@pytest.mark.ci
@BUFFERED
@pytest.mark.parametrize(
    "words", [["fly"], ["meta", "rate", "10MB"], ["status", "--dir", "/none"]], ids=" ".join
)
def test_messages_that_cannot_be_written_leave_the_status(words, buffered, unread, full):
    for stream in (unread, full):
        result = _run(*words, buffered=buffered, stderr=stream)
        assert (result.returncode, result.stdout) == (2, b"")


@pytest.mark.slow
@BUFFERED
def test_a_full_disk_for_output_and_messages_is_status_1(buffered, full):
    assert _run("--version", buffered=buffered, stdout=full, stderr=full).returncode == 1


def test_help_lists_each_command_once_under_its_heading(cli):
    result = cli("--help")
    assert result.status == 0
    assert re.findall(r"^  (\w[\w-]+)  +\w", result.out, re.MULTILINE) == list(MODULES)
    for command in {words[0] for words in COMMANDS}:
        assert f"\n  {command} " in result.out
    for heading, group in GROUPS.items():
        assert f"\n\n{heading}:\n  {next(iter(group))} " in result.out
    for command in MODULES:
        assert f"usage: eraft {command} " in cli(command, "--help").out


def test_help_has_the_summaries_of_all_commands_in_one_column(cli):
    starts = re.findall(r"^  \w[\w-]+  +", cli("--help").out, re.MULTILINE)
    assert len({len(it) for it in starts}) == 1


def test_help_suggests_standalone_mode(cli):
    assert "eraft cluster start --dir ./try\n" in cli("--help").out


@pytest.mark.slow
def test_a_command_does_not_import_the_others():
    program = "import sys, eraft.cli.main as cli; cli.main(['serve', '-h']); print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert [it for it in MODULES.values() if f"eraft.cli.{it}" in imported] == ["serve"]


@pytest.mark.slow
@pytest.mark.parametrize("words", COMMANDS, ids=" ".join)
def test_every_command_has_help(cli, words):
    result = cli(*words, "--help")
    assert result.status == 0
    assert f"usage: eraft {' '.join(words)} " in result.out


@pytest.mark.parametrize("words", [["init"], ["serve"], ["cluster"], ["meta"], ["status"]])
def test_help_of_the_main_commands_has_examples(cli, words):
    assert "examples:\n  eraft " in cli(*words, "--help").out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ([], "the following arguments are required: COMMAND"),
        (["fly"], "invalid choice: 'fly'"),
        (["init"], "the following arguments are required: --data-dir"),
        (["init", "--data-dir", "x", "--cluster-id", "c", "--node-id", "0"], "0 is not a positive"),
        (["cluster", "start"], "the following arguments are required: --dir"),
        (
            ["cluster", "start", "--dir", "x", "--nodes", "none"],
            "none is not a positive whole number",
        ),
        (["cluster", "start", "--dir", "x", "--timeout-s", "-1"], "-1 is not a number of seconds"),
        (["cluster", "kill", "--dir", "x"], "the following arguments are required: NODE"),
        (["meta", "join", "1", "2"], "one of the arguments --node --dir is required"),
        (["meta", "join", "1", "--node", "h:1"], "the following arguments are required: NODE_ID"),
        (["meta", "weight", "1", "0", "--node", "h:1"], "0 is not a positive whole number"),
        (["meta", "weight", "1", "1.5", "--node", "h:1"], "1.5 is not a positive whole number"),
        (["meta", "move", "1", "16384", "--node", "h:1"], "16384 is not a bucket from 0 to 16383"),
        (["meta", "move", "1", "0..10", "--node", "h:1"], "nor a range like 0-4095"),
        (["meta", "move", "1", "0-9,12", "--node", "h:1"], "several are separated by spaces"),
        (["meta", "cancel", "-5", "--node", "h:1"], "-5 is not a bucket"),
        (["meta", "move", "1", "0-9", "5", "--node", "h:1"], "a bucket is named twice"),
        (["meta", "cancel", "7", "7", "--node", "h:1"], "a bucket is named twice"),
        (["meta", "rate", "10MB", "--node", "h:1"], "not a whole number of bytes per second"),
        (["meta", "rebalance", "--by", "keys", "--node", "h:1"], "invalid choice: 'keys'"),
        (["meta", "query", "one", "--node", "h:1"], "invalid int value: 'one'"),
        (["status"], "one of the arguments --node --dir is required"),
        (["status", "--node", "h:1", "--dir", "d"], "not allowed with argument"),
        (["serve", "--segment-size-bytes", "64M"], "invalid int value: '64M'"),
    ],
)
def test_wrong_usage_is_named_with_status_2(cli, words, complaint):
    result = cli(*words)
    assert result.status == 2
    assert result.out == ""
    assert complaint in result.err


@pytest.mark.parametrize(
    "address", ["localhost", "127.0.0.1:", "127.0.0.1:x", ":1", "h:70000", "::1:5"]
)
def test_a_wrong_address_is_named_with_status_2(cli, address):
    for words in (["meta", "open"], ["status"]):
        result = cli(*words, "--node", address)
        assert result.status == 2
        assert repr(address) in result.err


def test_a_node_that_does_not_answer_is_named_with_status_1(cli):
    result = cli("status", "--node", "127.0.0.1:1")
    assert result.status == 1
    assert "127.0.0.1:1: Connection refused" in result.err


@pytest.mark.slow
def test_an_unknown_implementation_is_named_with_status_2():
    result = local.eraft("status", "--node", "127.0.0.1:1", ERAFT_IMPL="pypy")
    assert result.returncode == 2
    assert result.stderr == "eraft: ERAFT_IMPL='pypy': must be 'cython' or 'python'\n"
