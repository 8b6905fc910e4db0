"""Only the arguments decide whether a transaction is logged as it is, on each path alike."""

import pytest

from eraft.fast_syntax import FAST_ARGS
from eraft.shardkv.command_table.bounded import BOUNDED
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from tests.node.clients.pipelines import pipeline
from tests.node.relay.fronts import answer

AS_IT_IS = (
    *("SET k v NX", "EXPIRE k 5", "LREM k 1 x", "LREM k -1 x", "ZCARD k", "HINCRBYFLOAT k f 1"),
    *("XADD k MAXLEN ~ 9 * f v", "XTRIM k MINID 1", "ECHO x", "RENAME k {k}2", "ZCOUNT k 0 1"),
)
ON_A_WRITE_SET = (
    *("GET k", "SET k v get", "LPOP k", "LRANGE k 0 1", "APPEND k x", "SORT k GET #", "HGET k f"),
    *("LREM k 0 x", "LREM k -999 x", "XADD k delref MAXLEN 1 * f v", "XTRIM k MINID 1 ACKED"),
    *("ZREMRANGEBYSCORE k 0 1", "SUNIONSTORE k k", "SRANDMEMBER k", "ZREM k" + " m" * FAST_ARGS),
)


@pytest.mark.slow
@pytest.mark.usefixtures("estimates")
@pytest.mark.parametrize("way", ["whole", "one by one", "watched"])
def test_a_transaction_runs_on_a_write_set_unless_it_is_bounded(place, world, client, way):
    scripts = world.nodes[place.leader].replicas[1].scripts
    world.tick(2)
    for command in (*AS_IT_IS, *ON_A_WRITE_SET):
        answer(world, client, "SET {k}n 0", "DEL k", "WATCH {k}n" if way == "watched" else "PING")
        runs, lines = scripts.runs, ["MULTI", "INCR {k}n", command, "EXEC"]
        sent = [pipeline(*lines)] if way == "whole" else map(pipeline, lines)
        assert b"*2\r\n:1\r\n" in answer(world, client, *sent)
        assert (scripts.runs > runs) == (command in ON_A_WRITE_SET), command


def test_no_bounded_command_declares_elements_work_or_growth():
    for spec in map(ALL_COMMANDS.get, BOUNDED):
        assert not (spec.elements or spec.work or spec.reaches), spec.name
