"""The users of a real cluster after a restore."""

import asyncio
import subprocess
from pathlib import Path

import pytest
import uvloop
from redis import AuthenticationError, Redis

from eraft.metaserver.users import Accounts
from eraft.tools.backup import group_copies, restoring
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from tests.cli.local import ERAFT, WAIT_S
from tests.cluster.nodes import running
from tests.net.serving import serving_tls

pytestmark = pytest.mark.slow

ONE_NODE = ("--nodes", 1, "--replicas", 1, "--groups", 1, "--mode", "standalone")


def run(*words: object, given: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    command = [*ERAFT, *map(str, words)]
    result = subprocess.run(command, input=given, capture_output=True, timeout=WAIT_S, check=False)
    assert result.returncode == 0, result.stderr
    return result


@pytest.mark.parametrize("is_stream", [False, True])
def test_the_backup_of_a_trial_leaves_the_password_in_place(tmp_path: Path, is_stream: bool):
    backup = "-" if is_stream else tmp_path / "backup"
    with running(tmp_path / "trial", *ONE_NODE) as trial, Redis.from_url(trial.url()) as client:
        client.set("card", "4111")
        stream = run("backup", "create", backup, "--dir", trial.directory).stdout
    password = tmp_path / "password"
    password.touch(0o600)
    password.write_text("secret")
    with running(tmp_path / "real", *ONE_NODE) as real:
        with Redis.from_url(real.url()) as client:
            client.execute_command("ACL", "SETUSER", "default", ">secret")
        words = ("backup", "restore", backup, "--dir", real.directory, "--password-file", password)
        for flags in (["--dry-run"], []):
            assert b'the user "default" keeps' in run(*words, *flags, given=stream).stderr
        with Redis.from_url(real.url(), password="secret") as client:
            assert client.get("card") == b"4111"
        with Redis.from_url(real.url(), retry=None) as client, pytest.raises(AuthenticationError):
            client.get("card")


def test_a_user_with_blanks_from_an_earlier_release_is_restored_and_deleted(tmp_path: Path):
    accounts = Accounts().with_user("a\tb", ["on", "~my key", "&a\0b"])

    def check(nodes: Nodes) -> None:
        restoring.restore(nodes, restoring.whole(nodes), [], lambda: accounts)
        assert group_copies.copy_accounts(nodes).users == accounts.users
        assert admin.ask(nodes.first, "META", "DELUSER", "a\tb")["removed"] == 1

    async def serve() -> None:
        async with serving_tls(tmp_path) as server:
            await asyncio.to_thread(check, Nodes({1: server.options.admin}))

    uvloop.run(serve())
