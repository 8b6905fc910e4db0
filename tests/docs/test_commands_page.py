"""docs/reference/commands.md accounts for every command of Redis and Valkey."""

import pytest

from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.missing_commands import WAY_OUT
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from tests.shardkv.commands.redis_server import program_of, redis_server

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("version", ["7.0", "7.4", "valkey"])
def test_each_command_of_a_real_server_is_present_or_missing(tmp_path, version: str) -> None:
    if (program := program_of(version)) is None:
        pytest.skip(f"the server {version} is not installed")
    with redis_server(tmp_path, cluster=False, program=program) as server:
        names = {it.upper() for it in server.execute(b"COMMAND", b"LIST")}
    assert not ALL_COMMANDS.keys() & WAY_OUT.keys()
    unlisted = names - ALL_COMMANDS.keys() - WAY_OUT.keys()
    assert not {it for it in unlisted if it.partition(b"|")[0] not in WAY_OUT}


@pytest.mark.parametrize("name", WAY_OUT)
def test_the_error_for_a_missing_command_names_the_way_out(name: bytes) -> None:
    with pytest.raises(validation.CommandError) as raised:
        validation.lookup(name.split(b"|"))
    assert raised.value.reply.startswith((b"ERR unknown command", b"ERR unknown subcommand"))
    assert raised.value.reply.endswith(WAY_OUT[name])
