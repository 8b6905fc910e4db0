"""The load generator's rate, warm-up, login and TLS, against a small server."""

import asyncio
import ssl
import time
from math import inf
from random import Random
from types import SimpleNamespace

import uvloop

from eraft.tools.bench import load_generator
from eraft.tools.bench.jobs import JOBS, JobEncoder
from eraft.tools.bench.load_generator import LoadGenerator, Outcome, Topology
from eraft.tools.bench.operations import Encoder, Operation, named
from eraft.tools.certificates import ca
from eraft.tools.cluster_client import credentials


class Server:
    """Notes commands and answers OK, the first one after `stall_s`. The password is `right`."""

    def __init__(self, stall_s: float = 0.0, context: ssl.SSLContext | None = None) -> None:
        self.commands: list[list[bytes]] = []
        self._stall_s = stall_s
        self._context = context
        self._tasks: list[asyncio.Task[None]] = []

    def load(
        self, operation: Operation, requests: int, per_s: float = inf, warm_up_s: float = 0.0
    ) -> Outcome:
        async def run() -> Outcome:
            async with await asyncio.start_server(
                self._accept, "127.0.0.1", 0, ssl=self._context
            ) as server:
                topology = Topology([f"127.0.0.1:{server.sockets[0].getsockname()[1]}"])
                encoder = Encoder(operation, 1, Random(1))
                generator = LoadGenerator(topology, encoder, range(9), 1, 1, requests, None, per_s)
                if warm_up_s:
                    await generator.warm_up(warm_up_s)
                outcome = await generator.run()
                await asyncio.gather(*self._tasks)
                return outcome

        return uvloop.run(run())

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._tasks.append(asyncio.create_task(self._serve(reader, writer)))

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while head := await reader.readline():
                words = []
                for _ in range(int(head[1:])):
                    size = int((await reader.readline())[1:])
                    words.append((await reader.readexactly(size + 2))[:-2])
                await asyncio.sleep(0 if self.commands else self._stall_s)
                self.commands.append(words)
                wrong = words[0] == b"AUTH" and words[2] != b"right"
                writer.write(b"-WRONGPASS no\r\n" if wrong else b"+OK\r\n")
        except ConnectionError:
            pass
        finally:
            writer.close()


def test_a_stall_counts_for_all_commands_that_were_planned_meanwhile():
    outcome = Server(stall_s=0.1).load(named("get"), 50, per_s=1000)
    assert outcome.finished == 50
    assert outcome.latencies.percentiles_s([0.01])[0] > 0.04


def test_no_command_is_sent_before_its_moment():
    assert Server().load(named("get"), 51, per_s=1000).elapsed_s >= 0.05


def test_the_warm_up_is_not_counted_and_leaves_its_connections(login):
    login.user, login.password = "me", b"right"
    server = Server()
    outcome = server.load(named("get"), 5, warm_up_s=0.1)
    names = [words[0] for words in server.commands]
    assert (outcome.finished, names.count(b"AUTH")) == (5, 1)
    assert names.count(b"GET") > 5


def test_a_read_and_its_write_are_one_operation():
    server = Server()
    assert server.load(Operation(b"SET", value=True, after_get=True), 2).finished == 2
    assert [b" ".join(words[:2]) for words in server.commands] == [
        *(b"GET key:0", b"SET key:0"),
        *(b"GET key:1", b"SET key:1"),
    ]


def test_nothing_is_sent_after_a_refused_login(login, monkeypatch):
    monkeypatch.setattr("eraft.tools.bench.load_generator.GIVE_UP_S", 0)
    monkeypatch.setattr("eraft.tools.bench.load_generator.REFRESH_EVERY_S", inf)
    login.user, login.password = "me", b"wrong"
    server = Server()
    (error,) = server.load(named("set"), 1).errors
    assert error.endswith(": WRONGPASS no")
    assert server.commands == [[b"AUTH", b"me", b"wrong"]]


def test_the_load_speaks_tls(login, tmp_path):
    ca.make(tmp_path, "test").issue("m1", ["127.0.0.1"], 1)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "m1.crt", tmp_path / "m1.key")
    login.context = credentials.context(str(tmp_path / "ca.crt"), "", "")
    assert Server(context=context).load(named("set"), 3).finished == 3


def one_job(answer) -> LoadGenerator:
    """Push and pop one job. The server passes each request and its writer to `answer`."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        answer(await reader.read(4096), writer)

    async def run() -> LoadGenerator:
        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            topology = Topology([f"127.0.0.1:{server.sockets[0].getsockname()[1]}"])
            topology.learn = lambda: None
            encoder = JobEncoder(JOBS["list"], 1, Random(0))
            generator = LoadGenerator(topology, encoder, [0], 1, 1, 1, None, inf, encoder.pushes())
            await generator.run()
            return generator

    return uvloop.run(run())


def test_a_lost_push_counts_as_unanswered():
    def answer_only_pop(request: bytes, writer: asyncio.StreamWriter) -> None:
        if b"BRPOP" in request:
            writer.write(b"+OK\r\n")
        writer.close()

    assert one_job(answer_only_pop).has_unanswered


def test_a_suspended_benchmark_reads_its_replies_before_it_gives_up(monkeypatch):
    writers = asyncio.Queue()
    sleep = asyncio.sleep

    def resumed_s() -> float:
        return time.perf_counter() + 2 * load_generator.SILENCE_S

    async def sleep_suspended(_: float) -> None:
        """Wake up much later, with the replies in the sockets."""
        monkeypatch.setattr(asyncio, "sleep", sleep)
        for writer in [await writers.get(), await writers.get()]:
            writer.write(b"+OK\r\n")
            writer.close()
        monkeypatch.setattr(load_generator, "time", SimpleNamespace(perf_counter=resumed_s))

    monkeypatch.setattr(asyncio, "sleep", sleep_suspended)
    generator = one_job(lambda _, writer: writers.put_nowait(writer))
    assert (generator.outcome.finished, generator.has_unanswered) == (1, False)
