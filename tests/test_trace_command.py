"""The tool that shows the path of a command through the layers."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.trace_command import WRITE_NOTES

pytestmark = pytest.mark.system


SCRIPT = "EVAL return(redis.call('INCR',KEYS[1])) 1 key"
TOOL = ("-m", "tests.trace_command")
REPORT_AT_EACH_TICK = """
import math, os
os.environ["ERAFT_IMPL"] = "python"
from eraft.node.monitoring.cluster_watch import Watch
from tests import trace_command
Watch._measured_s = property(lambda _: math.nan, lambda *_: None)
trace_command.main()
"""


def traced(words: str, *flags: str, program: tuple[str, str] = TOOL) -> list[str]:
    """Return the calls as `role file function`, the remarks, and the line with the reply."""
    tool = [sys.executable, *program, *flags, *words.split()]
    output = subprocess.run(tool, capture_output=True, text=True, check=True).stdout
    *lines, reply = output.splitlines()
    calls, role = [], ""
    for line in lines:
        if line.startswith(" "):
            calls.append(" ".join([role, *line.split()[:2]]))
        elif line.endswith(":"):
            role = line.removesuffix(":")
        else:
            calls.append(line)
    return [*calls, reply]


def test_a_write_reads_from_top_to_bottom() -> None:
    calls = traced("SET key value")
    path = [
        "leader net/shell.py Shell.take_requests",
        "leader _pure/client/resp.py Parser.feed_and_parse",
        "leader _pure/client/write_batch.py WriteBatch.append",
        "leader raft/state.py ReplicaState.propose",
        "leader storage/write_ahead_log.py WriteAheadLog.append",
        "follower net/peers/peer_receiver.py PeerReceiver.data_received",
        "follower raft/follower.py append_entries",
        "follower kernel fdatasync()",
        "follower _pure/log/wal_writer.py Wire.answer",
        "leader raft/leader.py Leadership.on_append_reply",
        "leader raft/state.py ReplicaState.take_committed",
        "leader storage/overlay.py Overlay.put",
        "leader net/clients/plain_transport.py PlainTransport.write",
        r"reply: b'+OK\r\n'",
    ]
    assert sorted(path, key=calls.index) == path
    assert len(calls) < 100


def test_a_report_of_the_last_tick_does_not_travel_with_the_command() -> None:
    calls = traced("SET key value", program=("-c", REPORT_AT_EACH_TICK))
    assert [call for call in calls if "monitoring/" in call] == []
    assert "follower _pure/log/wal_writer.py Wire.answer" in calls


def test_all_calls_of_a_server_command_are_on_one_node() -> None:
    *calls, reply = traced("--all PING")
    assert "leader net/shell.py Shell.set_time" in calls
    assert {call.split()[0] for call in calls} == {"leader"}
    assert reply.endswith(r"b'+PONG\r\n'")


def test_a_script_in_standalone_mode_passes_all_milestones() -> None:
    *calls, reply = traced(f"--standalone {SCRIPT}")
    path = [
        "front node/relay/relay_queue.py RelayQueue._take",
        "leader node/execution/write_sets.py WriteSetRequest.execute",
        "leader node/execution/invocation.py Invocation.run",
        "leader raft/state.py ReplicaState.take_committed",
        "front node/relay/relay_queue.py RelayQueue.on_answer",
        "front net/clients/plain_transport.py PlainTransport.write",
    ]
    assert calls[0] == "front net/shell.py Shell.take_requests"
    assert sorted(path, key=calls.index) == path
    assert {call.split()[2] for call in calls} >= {*WRITE_NOTES}
    assert reply == r"reply: b':1\r\n'"


@pytest.mark.parametrize("flag", ["", "--standalone"])
def test_a_transaction_is_followed_up_to_its_last_reply(flag: str) -> None:
    *calls, reply = traced(f"{flag} MULTI , INCRBY key -3 , {SCRIPT} , EXEC")
    assert "leader node/execution/transaction_calls.py run_transaction" in calls
    assert reply == r"reply: b'+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:-3\r\n:-2\r\n'"


def functions(calls: list[str]) -> list[str]:
    return [call if call.endswith(".") else call.split()[2] for call in calls]


@pytest.mark.parametrize("flag", ["", "--standalone"])
def test_a_waiting_pop_is_followed_through_the_one_tick_that_ends_it(flag: str) -> None:
    *calls, reply = traced(f"{flag} BRPOP queue 1")
    names = functions(calls)
    path = ["ReplicaState.propose", "The client waits until this tick.", "Blocked.time_out"]
    assert sorted(path, key=names.index) == path
    assert names.count("Ticker._tick") == 1
    assert "fdatasync()" in names[names.index("Blocked.time_out") :]
    assert reply == r"reply: b'*-1\r\n'"


def test_a_push_of_a_second_client_wakes_a_waiting_pop() -> None:
    *calls, reply = traced("BRPOP queue 0", "--meanwhile", "LPUSH queue job")
    path = ["fdatasync()", "A second client sends LPUSH queue job.", "lpush", "Blocked.on_filled"]
    assert sorted(path, key=functions(calls).index) == path
    assert reply == r"reply: b'*2\r\n$5\r\nqueue\r\n$3\r\njob\r\n'"


@pytest.mark.system
def test_a_command_that_never_ends_is_shown_as_far_as_it_got() -> None:
    *calls, remark, reply = traced("--wait-s 0.2 PING , BRPOP queue 0")
    assert "ReplicaState.propose" in functions(calls)
    assert (remark, reply) == ("The client still waits after 0.2 s.", r"reply: b'+PONG\r\n'")
