"""Commands load only what they need: imports are most of the time that they take."""

import os
import subprocess
import sys

import pytest

from eraft.cli.flags.login_flags import word_after_flags
from eraft.cli.main import MODULES
from tests.cli.local import ERAFT

OF_A_NODE = {"rocksdict", "eraft.shardkv.command_table.specs", "eraft.node.node"}
HANDLE_VALUES = {"archive", "backup", "export", "import", "check-redis", "log"}
RUN_A_NODE = {"dev", "redis-server", "valkey-server"}

pytestmark = pytest.mark.usefixtures("real_starts")


def loaded(*command):
    """Return the modules that a command imports. `-X importtime` would miss `import_module`."""
    environment = {**os.environ, "PYTHONVERBOSE": "1"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    lines = (it.split("'") for it in done.stderr.splitlines())
    return {parts[1] for parts in lines if parts[0] == "import "}


@pytest.mark.slow
def test_tools_that_only_talk_to_nodes_load_neither_rocksdb_nor_the_commands():
    tools = sorted(MODULES.keys() - HANDLE_VALUES - RUN_A_NODE)
    program = f"from eraft.cli import main\nfor it in {tools}: main.build_parser(it)"
    modules = loaded(sys.executable, "-c", program)
    assert {
        "eraft.cli.status.status_command",
        "eraft.tools.supervisor.local_cluster.cluster_start",
    } <= modules
    assert not modules & OF_A_NODE


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "commands"),
    [(["--version"], []), (["--user", "dev", "status", "--help"], ["status"])],
)
def test_a_command_line_loads_only_its_own_command(words, commands):
    modules = loaded(*ERAFT, *words)
    assert [name for name, it in MODULES.items() if f"eraft.cli.{it}" in modules] == commands
    assert "eraft.cli.main" in modules
    assert not modules & OF_A_NODE


@pytest.mark.parametrize(
    ("line", "word"),
    [
        ("", ""),
        ("--user", ""),
        ("--help status", "--help"),
        ("--tls-ca=ca --password-file up status --user me", "status"),
    ],
)
def test_the_command_is_found_behind_the_login_flags(line, word):
    assert word_after_flags(line.split()) == word
