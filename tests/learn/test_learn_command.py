"""`eraft learn` in the terminal, and what its page gets."""

import json
import signal
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from eraft import limits
from eraft.errors import ConfigError
from eraft.learn import LESSONS, find
from eraft.tools.learn.terminal import tell
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.learn.pages import served

pytestmark = pytest.mark.slow


OWN = """
from eraft.learn import World, lesson

@lesson("What does one node decide?", "It is a majority of one.")
def alone(world: World) -> None:
    world.write(1)
"""


def get(address, host=None):
    request = urllib.request.Request(address, headers={"Host": host} if host else {})
    try:
        with urllib.request.urlopen(request, timeout=WAIT_S) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def test_the_list_has_all_lessons():
    result = eraft("learn", "--list")
    assert [line.split()[0] for line in result.stdout.splitlines()] == list(LESSONS)


def test_the_list_has_the_numbers_of_the_pages_after_the_names():
    assert "\nmajority-not-committed  16. Does a majority" in eraft("learn", "--list").stdout


def test_a_lesson_is_found_by_its_number():
    assert eraft("learn", "--text", "16").stdout.startswith("Does a majority mean committed?")


@pytest.mark.parametrize(
    ("name", "hint"),
    [
        ("figure8", "did you mean majority-not-committed or current-term?"),
        ("0", "the numbers go from 1 to 22"),
        ("23", "the numbers go from 1 to 22"),
        ("?", "there are first-write, "),
    ],
)
def test_an_unknown_lesson_gets_a_hint(name, hint):
    with pytest.raises(ConfigError) as error:
        find(name)
    assert hint in str(error.value)


def test_the_terminal_shows_the_logs_at_each_step_and_at_the_end(capsys):
    tell(LESSONS["majority-not-committed"])
    told = capsys.readouterr().out
    assert told.count("Log index") == 5
    assert told.partition("Step (c)")[2].split("\n\n")[1].splitlines() == [
        "          Log index         1          2          3",
        "          Node 1 leader     [2 no-op]  (2 x=1)    (4 no-op)",
        "          Node 2 follower   [2 no-op]  (2 x=1)",
        "          Node 3 follower   [2 no-op]  (2 x=1)",
        "          Node 4 follower   [2 no-op]  (2 x=1)",
        "          Node 5 stopped    [2 no-op]  (3 no-op)",
    ]
    assert told.endswith("Node 5 leader     [2 no-op]  [3 no-op]  [5 no-op]\n")


def test_each_group_has_its_own_table_of_logs(capsys):
    tell(LESSONS["buckets"])
    rows = capsys.readouterr().out.partition("Group 2 index")[2].splitlines()[1:4]
    assert [row.split()[1] for row in rows] == ["4", "5", "6"]


def test_a_long_log_with_a_snapshot_fits_the_terminal(tmp_path):
    path = tmp_path / "own.py"
    scene = "world.wait(200); world.compact(1); [world.write(1) for _ in range(12)]"
    path.write_text(OWN.replace('one."', 'one.", leader=1').replace("world.write(1)", scene))
    told = eraft("learn", "--text", path).stdout
    assert "Node 1 leader     [snapshot]  [1 x=1]" in told
    assert "1 x=12" in told
    assert max(map(len, told.splitlines())) <= 80


@pytest.mark.parametrize("name", ["first-write", "why-leader"])
def test_the_terminal_does_not_speak_of_the_page(name, capsys):
    tell(LESSONS[name])
    told = capsys.readouterr().out
    assert not any(word in told for word in ("Click", "picture", "page"))


def test_a_scene_is_told_in_the_terminal():
    result = eraft("learn", "--text", "split-brain")
    assert result.stdout.startswith("What is split brain, and what is the answer to it?\n")
    assert (
        "    0 ms  Node 1 leads. Nodes 2, 3, 4 and 5 follow.\n"
        "   20 ms  The network splits: nodes 1 and 2 here, nodes 3, 4 and 5 there.\n"
        in result.stdout
    )
    assert "Nodes 1, 2 and 3 have no leader yet." in eraft("learn", "--text", "split-vote").stdout


def test_an_unknown_lesson_is_wrong_usage():
    result = eraft("learn", "logs-disagre")
    assert (result.returncode, result.stdout) == (2, "")
    assert "did you mean logs-disagree" in result.stderr


def test_a_file_can_have_a_lesson(tmp_path):
    path = tmp_path / "own.py"
    path.write_text(OWN)
    assert "What does one node decide?" in eraft("learn", "--text", path).stdout
    path.write_text("")
    assert "has no function with the decorator" in eraft("learn", "--text", path).stderr


def test_a_file_as_windows_saves_it_can_have_a_lesson(tmp_path):
    path = tmp_path / "own.py"
    path.write_text(OWN, "utf-8-sig", newline="\r\n")
    assert "What does one node decide?" in eraft("learn", "--text", path).stdout


@pytest.mark.parametrize(
    ("mistake", "line", "why"),
    [
        ("write(9)", ", line 6", "ConfigError: there is no node 9, only 1, 2 and 3"),
        ("wait(-5)", ", line 6", "ConfigError: nobody can wait -5 ms"),
        ("write(1", "", "SyntaxError: '(' was never closed (own.py, line 6)"),
    ],
)
def test_a_mistake_in_an_own_file_is_told_at_once(tmp_path, mistake, line, why):
    path = tmp_path / "own.py"
    path.write_text(OWN.replace("write(1)", mistake))
    result = eraft("learn", "--no-browser", path)
    assert (result.returncode, result.stdout) == (1, "")
    assert result.stderr == f"eraft: {path}{line}: {why}\n"


def test_a_wrong_name_of_code_is_told_at_once(tmp_path):
    path = tmp_path / "own.py"
    path.write_text(OWN.replace("one.", 'one.", code="eraft.raft.quorum:count'))
    why = "AttributeError: module 'eraft.raft.quorum' has no attribute 'count'"
    assert eraft("learn", "--text", path).stderr == f"eraft: {path}, line 4: {why}\n"


def test_a_deciding_line_that_the_code_lacks_is_told_at_once(tmp_path):
    path = tmp_path / "own.py"
    path.write_text(OWN.replace("one.", 'one.", code="eraft.raft.quorum:vote_result", line="42'))
    why = "ConfigError: no line of vote_result has '42'"
    assert eraft("learn", "--text", path).stderr == f"eraft: {path}: {why}\n"


@pytest.mark.system
def test_a_loop_in_an_own_file_that_never_ends_is_told(tmp_path):
    path = tmp_path / "own.py"
    path.write_text(OWN.replace("world.write(1)", "while True: pass"))
    soon = "from eraft import limits; limits.LEARN_SCENE_S = 1; from eraft.cli.main import main; "
    command = [sys.executable, "-c", f"{soon}main(['learn', '--text', {str(path)!r}])"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, check=False)
    assert result.stderr.startswith(f"eraft: {path}, line 6: TimeoutError: still running after 1 s")


@pytest.mark.ci
def test_a_scene_that_waits_for_ever_has_an_end(tmp_path):
    path = tmp_path / "own.py"
    path.write_text(OWN.replace("write(1)", "until_leader(other_than=world.until_leader())"))
    assert "20000 ms  This is the end" in eraft("learn", "--text", path).stdout


@pytest.mark.parametrize(
    ("mistake", "why"),
    [
        ("world.write(9)", "ConfigError: there is no node 9, only 1, 2 and 3"),
        ("pass", "TimeoutError: still running after 1 s: is there an endless loop?"),
    ],
)
def test_a_mistake_that_needs_other_random_times_is_told(tmp_path, mistake, why):
    path = tmp_path / "own.py"
    own = OWN.replace("world.write(1)", f"while world.until_leader() == 3: {mistake}")
    path.write_text(f"{own}\nfrom eraft import limits\nlimits.LEARN_SCENE_S = 1")
    with (tmp_path / "errors").open("w") as errors, served(path, stderr=errors) as address:
        assert get(f"{address}run?lesson=alone")[0] == 200
        told = f"{path}, line 6: {why}\n"
        assert get(f"{address}run?lesson=alone&seed=2") == (500, told)
    assert (tmp_path / "errors").read_text() == f"eraft: {told}"


def test_a_used_port_is_named(address):
    port = address.split(":")[2].strip("/")
    result = eraft("learn", "--no-browser", "--port", port)
    assert result.returncode == 1
    assert f"port {port}: " in result.stderr


def test_a_connection_that_stays_does_not_keep_the_port():
    with served() as address:
        port = int(address.split(":")[2].strip("/"))
        idle = socket.create_connection(("127.0.0.1", port))
        get(address)  # so the server has taken both
    with idle, served("--port", port) as again:
        assert again == address


@contextmanager
def ending_quietly(*words):
    """Yield a server's process and address. Afterwards, it has to end without an error."""
    command = [*ERAFT, "learn", "--no-browser", *words]
    command = ["env", "--default-signal=INT", *command]  # a job in the background ignores it
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, text=True, **pipes) as process:
        try:
            yield process, process.stdout.readline().strip()
            assert (process.wait(WAIT_S), process.stderr.read()) == (0, "")
        finally:
            process.kill()


@pytest.mark.ci
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_it(number):
    with ending_quietly() as (process, address):
        assert address.startswith("http://127.0.0.1:")
        process.send_signal(number)


@pytest.mark.ci
def test_a_signal_that_does_not_interrupt_the_poll_ends_it(tmp_path):
    """A signal to another thread has the same effect as one that comes just before the poll."""
    (lesson := tmp_path / "own.py").write_text(f"""{OWN}
import signal, threading
threading.Thread(target=lambda: signal.raise_signal(int(input()))).start()
""")
    with ending_quietly(lesson) as (process, _):
        status = Path(f"/proc/{process.pid}/status")
        wait_until(lambda: "(sleeping)" in status.read_text(), "the server polls")
        print(signal.SIGTERM, file=process.stdin, flush=True)


@pytest.mark.ci
def test_a_signal_during_a_fork_ends_it(tmp_path):
    (lesson := tmp_path / "own.py").write_text(f"""{OWN}
import os, signal
os.register_at_fork(after_in_parent=lambda: signal.raise_signal(signal.SIGTERM))
""")
    with ending_quietly(lesson) as (_, address):
        socket.create_connection(("127.0.0.1", urlsplit(address).port)).close()


def test_a_run_has_its_lesson_and_the_code_that_decides_it(address):
    for name in LESSONS:
        status, body = get(f"{address}run?lesson={name}")
        found = json.loads(body)
        assert (status, found["lesson"], found["note"]) == (200, name, "")
        assert found["code"]["source"].startswith(("def ", "class "))
        assert found["code"]["source"].count(found["code"]["line"]) == 1, name
        assert found["rule"], name
        assert found["paper"] or name == "buckets"  # the Raft paper has only one group


def test_a_link_of_another_version_says_so(address):
    _, body = get(f"{address}run?lesson=log&version=0.0.1")
    assert json.loads(body)["note"].startswith("This link was made by eraft 0.0.1.")


@pytest.mark.parametrize(
    ("link", "why"),
    [
        ("lesson=lag", "did you mean log"),
        ("seed=x", "seed=x is not a whole number"),
        ("until=-1", "until=-1 is not a whole number"),
        ("do=5-eat-1", "nobody can do '5-eat-1'"),
        ("do=5-write-1.7-wri", "nobody can do '7-wri' in this lesson; is the link complete?"),
    ],
)
def test_a_bad_link_says_what_is_wrong(address, link, why):
    status, body = get(f"{address}run?{link}")
    assert status == 400
    assert why in body


def test_a_link_that_is_too_long_says_so(address):
    status, body = get(f"{address}?do={'5-stop-1.' * 8000}")
    assert (status, body) == (
        414,
        f"This link is too long to work. A link can have {limits.LEARN_CLICKS} clicks.\n",
    )


@pytest.mark.ci
def test_a_name_that_points_here_from_elsewhere_is_refused(address):
    status, body = get(address, host="example.com")
    assert status == 403
    assert "example.com" in body
    assert get(address, host="localhost:1")[0] == 200
