"""ERAFT.ONCE: a repeated request changes nothing, and gets the first reply again."""

import hashlib

import pytest

from eraft import limits
from tests.node.clients.pipelines import pipeline
from tests.node.execution.places import BARE_FRONT, CLUSTER, Place, only_in
from tests.node.relay.fronts import answer, replies
from tests.sim import world as simulated
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

PUSH = b"redis.call('append', KEYS[1], ARGV[1]) return {redis.call('get', KEYS[1]), false, {1}}"
REUSED = b"-ERR this token was used for another request\r\n"


def once(*command: bytes, token: bytes = b"t") -> bytes:
    return encoded(b"ERAFT.ONCE", b"k", token, *command)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sent", "reply"),
    [
        (once(b"INCR", b"k"), b":1\r\n"),
        (once(b"GET", b"k"), b"$-1\r\n"),
        (once(b"set", b"k", b"v", b"GET"), b"$-1\r\n"),
        (once(b"INCRBY", b"k", b"x"), b"-ERR value is not an integer or out of range\r\n"),
        (once(b"EVAL", PUSH, b"1", b"k", b"a"), b"*3\r\n$1\r\na\r\n$-1\r\n*1\r\n:1\r\n"),
        (once(b"EVAL", b"return 7", b"0"), b":7\r\n"),
        (
            b"".join([encoded(b"MULTI"), once(), pipeline("INCR k", "INCR k", "EXEC")]),
            b"+OK\r\n" + 3 * b"+QUEUED\r\n" + b"*3\r\n+OK\r\n:1\r\n:2\r\n",
        ),
        (
            b"".join(
                [encoded(b"MULTI"), once(), encoded(b"EVAL", PUSH, b"1", b"k", b"a"), b"EXEC\r\n"]
            ),
            b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n*3\r\n$1\r\na\r\n$-1\r\n*1\r\n:1\r\n",
        ),
    ],
)
def test_a_repeated_request_gets_the_first_reply(
    client: Conversation, place: Place, sent: bytes, reply: bytes
) -> None:
    assert client.ask(sent + sent) == reply + reply
    value = client.ask("GET k")
    assert client.ask(sent) == reply
    other = place.connect()
    assert other.ask(sent) == reply
    assert other.ask("GET k") == value


@pytest.mark.slow
def test_a_repeated_script_need_not_be_known_any_longer(client: Conversation) -> None:
    """As at a new leader. A client that reads NOSCRIPT sends the script with another token."""
    sha1 = hashlib.sha1(PUSH).hexdigest().encode()
    sent = once(b"EVALSHA", sha1, b"1", b"k", b"a")
    assert client.ask(sent).startswith(b"-NOSCRIPT")
    client.ask(encoded(b"SCRIPT", b"LOAD", PUSH))
    first = client.ask(sent)
    assert client.ask("SCRIPT FLUSH", sent, "GET k") == b"+OK\r\n" + first + b"$1\r\na\r\n"


@pytest.mark.parametrize(("protocol", "mark"), [(2, b"*"), (3, b"~")])
def test_a_script_returns_sets_once_all_replicas_can_read_them_in_a_cached_reply(
    monkeypatch: pytest.MonkeyPatch, protocol: int, mark: bytes
) -> None:
    monkeypatch.setattr(simulated, "PROTOCOL", protocol)
    client = opened(nodes=1).connect(1)
    client.ask("HELLO 3")
    sent = once(b"EVAL", b"return {{map = {{set = {7}}}}}", b"1", b"k")
    assert client.ask(sent, sent) == 2 * (b"*1\r\n%%1\r\n:1\r\n%b1\r\n:1\r\n" % mark)


def test_a_token_is_for_one_request(client: Conversation) -> None:
    assert client.ask(once(b"INCR", b"k"), once(b"INCRBY", b"k", b"1")) == b":1\r\n" + REUSED
    assert client.ask(once(b"EVAL", PUSH, b"1", b"k", b"a")) == REUSED
    assert client.ask(once(b"INCR", b"k", token=b"other"), "GET k") == b":2\r\n$1\r\n2\r\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sent", "error"),
    [
        (once(), b"ERR ERAFT.ONCE without a command"),
        (once(b"PING"), b"ERR ERAFT.ONCE is for commands on keys"),
        (once(b"FLUSHALL"), b"ERR ERAFT.ONCE is for commands on keys"),
        (once(b"MULTI"), b"ERR ERAFT.ONCE is for commands on keys"),
        (once(b"WATCH", b"k"), b"ERR ERAFT.ONCE is for commands on keys"),
        (once(b"NOSUCH"), b"ERR unknown command 'NOSUCH'"),
        (once(b"INCR"), b"ERR wrong number of arguments for 'incr' command"),
        (once(b"EVALSHA", b"no", b"0"), b"NOSCRIPT"),
        (once(b"ERAFT.ONCE", b"k", b"t", b"INCR", b"k"), b"ERR ERAFT.ONCE is for commands on keys"),
    ],
)
def test_other_requests_are_refused(client: Conversation, sent: bytes, error: bytes) -> None:
    assert client.ask(sent).startswith(b"-" + error)
    assert client.ask("EXISTS k") == b":0\r\n"


def test_in_a_transaction_the_token_comes_first(client: Conversation) -> None:
    replies = client.ask(encoded(b"MULTI"), "INCR k", once(), "EXEC", "GET k")
    assert b"-ERR ERAFT.ONCE key token, without a command, begins a transaction\r\n" in replies
    assert replies.endswith(b"because of previous errors.\r\n$-1\r\n")


@pytest.mark.slow
@pytest.mark.parametrize("size", [0, limits.TOKEN_BYTES + 1])
def test_a_token_has_a_sensible_length(client: Conversation, size: int) -> None:
    error = b"-ERR a token has 1 to 128 bytes\r\n"
    token = b"t" * size
    assert client.ask(once(b"INCR", b"k", token=token)) == error
    assert client.ask(once(b"EVAL", PUSH, b"1", b"k", b"a", token=token)) == error
    replies = client.ask(encoded(b"MULTI"), once(token=token), "INCR k", "EXEC", "GET k")
    assert replies.startswith(b"+OK\r\n" + error)
    assert replies.endswith(b"because of previous errors.\r\n$-1\r\n")


def test_the_parser_and_the_connection_mean_the_same_request(
    client: Conversation, place: Place
) -> None:
    """The parser admits none for a client that watches a key."""
    sent = once(b"incr", b"k")
    assert client.ask(sent) == b":1\r\n"
    assert place.connect().ask("WATCH k", sent) == b"+OK\r\n:1\r\n"


def test_a_script_that_is_repeated_at_once_runs_once(place: Place, world: World) -> None:
    """As by a client that has lost its connection while the first request still waits."""
    clients = [place.connect() for _ in range(3)]
    with world.acting(place.node_id):  # all in one round of the event loop
        for client, token in zip(clients, (b"t", b"t", b"other"), strict=True):
            script = b"return redis.call('incr', KEYS[1])"
            client.client.receive(once(b"EVAL", script, b"1", b"k", token=token))
    world.settle()
    assert [client.received for client in clients] == [b":1\r\n", b":1\r\n", b":2\r\n"]


def test_only_cluster_mode_needs_the_keys_in_the_bucket_of_the_token(
    place: Place, client: Conversation
) -> None:
    for command in ((b"INCR", b"other"), (b"EVAL", b"return 1", b"1", b"other")):
        reply = client.ask(once(*command, token=command[0]))
        assert reply.startswith(b"-CROSSSLOT" if place.name == CLUSTER else b":1\r\n")


@pytest.mark.slow
@only_in(BARE_FRONT)
@pytest.mark.parametrize(
    ("token", "first", "rest"), [(b"t", [1], [1, 2]), (b"other", [1, 2, 3], [])]
)
def test_a_batch_defers_a_repeated_token_to_the_next_batch(
    place: Place, client: Conversation, token: bytes, first: list[int], rest: list[int]
) -> None:
    world, script = place.world, (b"EVAL", b"return redis.call('incr', KEYS[1])", b"1", b"k")
    answer(world, client, encoded(*script), "DEL k")  # a new script would end the batch, too
    world.conditions.network_us = (5000, 5000)
    arrived: list[bytes] = []
    client.on_data = lambda: arrived.append(client.received)
    client.send(once(*script) + once(*script, token=token) + encoded(*script))
    world.until(lambda: bool(arrived))
    assert arrived[0] == replies(*first)
    assert answer(world, client) == replies(*first, *rest)


def test_a_script_that_is_aborted_uses_its_token(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = once(b"EVAL", PUSH, b"1", b"k", b"a" * 200)
    with monkeypatch.context() as patch:
        patch.setattr(limits, "TOKEN_REPLIES_BYTES", 150)
        error = client.ask(sent)
    assert error.endswith(b"nothing was executed\r\n")
    assert client.ask(sent, "EXISTS k") == error + b":0\r\n"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["ECHO", "PING"])
def test_an_echo_that_is_too_large_to_cache_aborts_its_transaction(
    client: Conversation, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TOKEN_REPLIES_BYTES", 100)
    received = client.ask("MULTI", "ERAFT.ONCE k t", "INCR k", f"{name} {'x' * 100}", "EXEC")
    assert b"the limit with a token" in received
    assert client.ask("EXISTS k") == b":0\r\n"
