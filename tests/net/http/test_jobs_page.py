"""`/jobs.json`, by which the console looks into a queue."""

import base64

import orjson
import pytest

from eraft import limits
from tests.cluster.nodes import Node
from tests.net.http.browsing import Browser, answer, browsing

pytestmark = pytest.mark.slow
JOBS = b"/jobs.json?database=0&library=unknown&queue=mail"


async def get_as(browser: Browser, login: bytes) -> tuple[int, bytes]:
    stream, head = await browser.connect(), b"Authorization: Basic " + base64.b64encode(login)
    stream.writer.write(b"GET %b HTTP/1.1\r\nHost: x\r\n%b\r\n\r\n" % (JOBS, head))
    return await answer(stream)


async def test_jobs_are_read_as_the_user_who_has_logged_in(node: Node, monkeypatch) -> None:
    monkeypatch.setattr(limits, "USAGE_SAMPLE_S", 0.1)
    async with browsing(node) as browser:
        client = await browser.client()
        for command in (
            "ACL SETUSER monitor on >p +info %R~*",
            "ACL SETUSER reader on >p +info +@read %R~mail",
            "CONFIG SET watched-queues 0:mail=60",
        ):
            assert await client.ask(*command.split()) == b"+OK\r\n"
        assert await client.ask("LPUSH", "mail", "secret") == b":1\r\n"
        while b"no such queue" in (found := await get_as(browser, b"reader:p"))[1]:
            pass
        assert [it["text"] for it in orjson.loads(found[1])["jobs"]] == ["secret"]
        status, body = await get_as(browser, b"monitor:p")
        assert (status, b"NOPERM" in body) == (403, True)
