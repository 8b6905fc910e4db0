"""`make bench-traffic`: the recording of a library's traffic, and its replay."""

import shutil
import socket
from contextlib import closing

import pytest

from bench.clients import HOST, LoadFailed
from bench.counts import replies
from bench.counts.clusters import Cluster
from bench.counts.traffic import recorder, recording
from bench.counts.traffic.__main__ import main
from bench.counts.traffic.recording import Recording, Step, path_of
from bench.counts.traffic.replay import COPIES, ID, Replay, renamed
from eraft.errors import ConfigError
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed

needs_redis = pytest.mark.skipif(not shutil.which("redis-server"), reason="needs redis-server")
needs_valgrind = pytest.mark.skipif(not shutil.which("valgrind"), reason="needs valgrind")
UUID = b"32ccd69c-54b4-46a9-8922-b20123456789"


def step(line, *outlines, connection=0):
    return Step(connection, [line.encode().split()], list(outlines))


def test_replies_of_both_protocols_are_parsed_up_to_an_incomplete_one():
    data = b"+OK\r\n$-1\r\n_\r\n%1\r\n$1\r\na\r\n~1\r\n:1\r\n>1\r\n$2\r\n\r\n\r\n"
    rest = b"*2\r\n$1\r\na\r\n$2\r\nb"
    values = [b"OK", None, None, [b"a", [b"1"]], [b"\r\n"]]
    assert replies.parse_all(data + rest) == (values, rest)


def test_an_error_within_a_reply_is_its_outline():
    reply, _ = replies.parse(b"*2\r\n:1\r\n*1\r\n-ERR wrong\r\n")
    assert recording.outline(reply) == recording.ERROR


def test_the_first_of_the_most_common_jobs_is_kept_with_the_steps_before_it(tmp_path):
    start = [step("HELLO 3"), step("EVALSHA poll 0"), step("EVALSHA work 0")]
    first = [step("GET \xff", (0, "null")), step("EVALSHA work 0"), Step(0, [], [])]
    jobs = [start, first, [step("PING"), *first], first[::-1]]
    found = Recording.of_typical_job("a library", jobs)
    assert found == ("a library", [start[0], start[2]], first)
    assert found.scripts == {b"work"}
    found.write(tmp_path / "file")
    assert Recording.read(tmp_path / "file") == found


def test_jobs_that_are_all_different_make_no_recording():
    with pytest.raises(CommandFailed, match="no two of 2 jobs"):
        Recording.of_typical_job("", [[step("PING")], [step("GET k")]])


def test_ids_are_replaced_by_others_of_the_same_form():
    text = b"%b:%b %b 179914862637 %b" % (recorder.QUEUE.encode(), UUID, b"ab" * 12, b"ab" * 20)
    assert ID.findall(text) == [recorder.QUEUE.encode(), UUID, b"ab" * 12]
    others = {renamed(UUID, salt) for salt in ("0 1", "0 2", "1 1")}
    assert len(others - {UUID}) == 3
    assert all(ID.fullmatch(it) and len(it) == len(UUID) for it in others)


@pytest.mark.parametrize("library", recorder.LIBRARIES)
def test_a_recording_has_a_job_and_no_text_of_a_script(library):
    found = Recording.read(path_of(library))
    assert found.job
    assert "redis.call" not in path_of(library).read_text()


@pytest.mark.parametrize("text", [None, "{", "{}", "[]", '{"source": "", "setup": [], "job": []}'])
def test_a_damaged_recording_is_named_with_its_remedy(tmp_path, text):
    if text is not None:
        (tmp_path / "rq.json").write_text(text)
    with pytest.raises(ConfigError, match=r"rq\.json .* `make bench-traffic ARGS=rq`"):
        Recording.read(tmp_path / "rq.json")


def test_an_unknown_library_is_refused(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["celery", "rq,absent"])
    assert "there is no 'absent'" in capsys.readouterr().err


@pytest.mark.slow
@needs_redis
def test_the_proxy_notes_who_is_woken_and_forgets_timeouts_and_the_texts_of_scripts(tmp_path):
    with recorder.proxied_redis(tmp_path) as proxy:
        worker, producer = (socket.create_connection((HOST, proxy.port)) for _ in range(2))

        def send(client, *command, events=1):
            client.sendall(admin.encode(*command))
            assert all(proxy.serve(60) for _ in range(events))

        with worker, producer:
            assert proxy.serve(60) and proxy.serve(60)
            send(worker, "BRPOP", "queue", "0.5", events=2)
            send(worker, "BRPOP", "queue", 0)
            send(producer, "EVALSHA", "0" * 40, 0)
            send(producer, "SCRIPT", "LOAD", "return 1")
            send(producer, "EVAL", "return redis.call('LPUSH', 'queue', 1)", 0)
            pop, push = proxy.jobs[0]
    assert pop == step("BRPOP queue 0")
    assert sorted(push.replies) == [(0, "2 elements"), (1, "value")]
    assert b"LPUSH" in proxy.scripts[push.script]


@pytest.mark.downloads  # The recorded program needs redis-py of the job libraries.
@needs_redis
@needs_valgrind
def test_a_new_recording_is_replayed_until_a_reply_differs(tmp_path, monkeypatch):
    monkeypatch.setattr(recording, "DIRECTORY", tmp_path)
    assert main(["connection"]) == 0
    found = Recording.read(path_of("connection"))
    with closing(Cluster(tmp_path, lambda _, command: command)) as cluster:
        cluster.start_redis()

        def replay():
            with closing(Replay("connection", cluster, lambda: cluster.connect(0))) as clients:
                return clients.run_until(0)

        assert replay() == COPIES
        found._replace(job=[step("GET absent", (0, "value"))]).write(path_of("connection"))
        with pytest.raises(LoadFailed, match="after GET came None, and not value"):
            replay()
