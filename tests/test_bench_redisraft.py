"""RedisRaft in `make bench-redis`, as far as that needs no module."""

from pathlib import Path

import pytest

from bench import queue_rounds, redis
from bench.comparison import running
from bench.queues import RATE
from bench.redisraft import RedisRaft
from bench.standalone import Standalone
from eraft.errors import ConfigError
from eraft.tools.failures import CommandFailed

pytestmark = pytest.mark.system


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Work in a directory with a module, and with servers that tell their version but load none."""
    monkeypatch.chdir(tmp_path)
    Path("module.so").touch()
    for version in "7.0.15", "7.2.0":
        Path(version).write_text(
            f'#!/bin/sh\necho "Redis server v={version}"\n'
            '[ "$1" = --version ] || echo "Can\'t load module"\n'
        )
        Path(version).chmod(0o755)


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ("--redisraft missing.so", "--redisraft: missing.so is no file"),
        ("--redisraft module.so --redisraft-server ./missing", "./missing is no program"),
        ("--redisraft module.so --redisraft-server ./7.0.15", "needs Redis 7.2 or newer"),
        ("--redisraft module.so --redisraft-server false", "needs Redis 7.2 or newer"),
        ("--redisraft module.so --only queue-stream,celery", "runs none of these loads"),
        ("--redisraft module.so --only mixed", "runs none of these loads"),
        ("--redisraft-server ./7.2.0", "needs --redisraft"),
    ],
)
def test_wrong_flags_are_refused(arguments: str, text: str) -> None:
    with pytest.raises(ConfigError, match=text):
        redis.redisraft_stores(redis.parse(arguments.split()))


def test_a_server_that_cannot_load_the_module_says_so(tmp_path: Path) -> None:
    store = RedisRaft(Path("module.so"), "./7.2.0")
    with (
        pytest.raises(CommandFailed, match="RedisRaft: a server has ended: Can't load module"),
        running([store], str(tmp_path)),
    ):
        pass


def test_the_table_of_a_load_has_the_ratio_to_redisraft() -> None:
    stores = [Standalone(), RedisRaft(Path("module.so"), "./7.2.0")]
    found = {RATE: {"eraft": [30.0], "redisraft": [20.0]}}
    titles, eraft, _ = queue_rounds.table(queue_rounds.LOADS["queue-set"], found, stores)
    assert "x RedisRaft" in titles
    assert eraft.split() == ["eraft", "30", "1.50"]
