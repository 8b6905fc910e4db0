"""Both twins find the same tags in messages. Logs depend on these results."""

import random

import pytest

from tests.hot.twin import Twin

pytestmark = pytest.mark.slow

PIECES = (
    *(b'{"body":', b'"delivery_tag":', b'"delivery_tag": "', b'"task":', b"delivery_tag"),
    *(b'"', b" ", b":", b"a", b"a" * 127, b" " * 4070),
)


@pytest.mark.parametrize(
    ("key", "message", "found"),
    [
        (b"q", b'{"body": "", "properties": {"delivery_tag": "a-1"}}', b"a-1"),
        (b"q", b'{"body":"","properties":{"delivery_tag":"a-1"}}', b"a-1"),
        (b"q", b'{"body":"","h":{"delivery_tag":"a"},"properties":{"delivery_tag":"b"}}', b"b"),
        (b"q", b'{"body":"","delivery_tag":"%b"}' % (b"a" * 128), b"a" * 128),
        (b"q", b'{"body":"","delivery_tag":"%b"}' % (b"a" * 129), b""),
        (b"q", b'{"body":"","delivery_tag":"a"%b' % (b" " * 4078), b"a"),
        (b"q", b'{"body":"","delivery_tag":"a"%b' % (b" " * 4079), b""),
        (b"q", b'{"body":"","delivery_tag":1,"other":"a"}', b""),
        (b"q", b'{"body":"","delivery_tag":"a', b""),
        (b"q", b'{"body":"","delivery_tag":', b""),
        (b"q", b'{"headers":{},"body":"","delivery_tag":"a"}', b""),
        (b"x.reply.celery.pidbox", b'{"body":"","delivery_tag":"a"}', b""),
    ],
    ids=range(12),
)
def test_the_search_for_a_tag_stays_as_logs_need_it(twin, key, message, found):
    assert twin.celery_messages.delivery_tag([key, message]) == found


@pytest.mark.parametrize("reply", [None, b"ab", [], [b"q"], [b"q", 1.5], [1, b'{"body":']])
def test_other_replies_have_no_tag(twin, reply):
    assert twin.celery_messages.delivery_tag(reply) == b""


def test_the_twins_agree_on_random_messages():
    compiled, pure = (Twin(it).celery_messages for it in ("cython", "python"))
    rng = random.Random(1)
    tags = 0
    for _ in range(20_000):
        message = PIECES[0] + b"".join(rng.choices(PIECES, k=rng.randrange(7)))
        reply = [rng.choice((b"", b"q", b"q", b"celeryev", b"celeryev.x")), message]
        assert compiled.delivery_tag(reply) == pure.delivery_tag(reply), reply
        assert compiled.is_task(message) == pure.is_task(message), message
        tags += bool(pure.delivery_tag(reply))
    assert tags > 100
    assert compiled.NOTE_START == pure.NOTE_START
