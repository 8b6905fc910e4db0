"""Server commands in standalone mode, at a node that does not lead."""

import logging
from contextlib import closing

import pytest

from tests.node.commands.conftest import RealRedis
from tests.node.commands.decoding import decoded
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World

SAME = """
CLUSTER SLOTS | CLUSTER INFO | CLUSTER COUNTKEYSINSLOT 1 | READONLY | READWRITE | ASKING
INFO cluster | CONFIG GET databases | CONFIG GET cluster-enabled | ROLE | WAIT x 0 | SELECT 3
RPUSH l 3 1 2 4 | MSET w1 30 w2 20 w3 10 n1 b n2 c n3 a 1-> x | HSET h1 f 2 | HSET h3 f 1
SORT l BY w* | SORT l BY w* DESC LIMIT 1 2 | SORT_RO l BY h*->f | SORT l BY n* | SORT l BY n* ALPHA
SORT l GET # GET n* GET h*->f GET h* GET w*->f GET w1 GET *-> | SORT_RO l BY none GET w*
SORT l BY w* BY none | SORT l GET | SORT missing BY w* GET n* | SORT l GET h*->f STORE h1
LRANGE h1 0 -1 | COPY w1 copy DB 3 | COPY w1 copy DB 16 | GET copy
XADD s 1 a b | XREAD STREAMS s 0 | XPENDING s g | XGROUP SETID s g 0 | XINFO CONSUMERS s g
XREADGROUP GROUP g c STREAMS s > | LMPOP 1 l LEFT | BLPOP l 0 | ZADD z 1 a 2 b | ZMPOP 1 z MIN
BZPOPMIN z 0 | SELECT 4 | RPUSH l 1 | SORT l GET w* | FCALL missing x
"""


@pytest.fixture
def world() -> World:
    return opened(mode="standalone")


@pytest.fixture
def client(world: World) -> Conversation:
    return world.connect(world.others(world.leader(1))[0])


def test_replies_are_those_of_a_single_redis(client: Conversation, standalone_port: int) -> None:
    with closing(RealRedis(standalone_port)) as redis:
        for line in SAME.strip().replace(" | ", "\n").splitlines():
            assert client.ask(line) == redis.ask(line.encode().split()), line


def test_every_node_is_a_master_without_replicas(world: World) -> None:
    for client in map(world.connect, world.ids):
        assert decoded(client.ask("HELLO"))[8:12] == [b"mode", b"standalone", b"role", b"master"]
        fields = {b"redis_mode:standalone", b"role:master", b"connected_slaves:0"}
        assert fields <= set(client.ask("INFO").split())
        assert client.ask("WAIT 2 0") == b":1\r\n"
        assert b" db=7 " in client.ask("SELECT 7", "CLIENT INFO")


@pytest.mark.slow
def test_info_has_the_keys_of_all_databases(world: World, client: Conversation) -> None:
    client.ask("MSET a 1 b 2", "SELECT 4", "SET c 3 EX 100")
    lines = [b"db0:keys=2,expires=0,avg_ttl=0", b"db4:keys=1,expires=1,avg_ttl=0"]
    world.until(lambda: client.ask("INFO keyspace").split()[3:] == lines, ticks=25)
    client.ask("FLUSHDB")
    world.until(lambda: client.ask("INFO keyspace").split()[3:] == lines[:1], ticks=25)


def test_commands_on_two_databases_are_refused(client: Conversation) -> None:
    client.ask("SELECT 1", "SET a 1")
    for line in ("MOVE a 0", "SWAPDB 0 1", "COPY a b DB 0"):
        assert client.ask(line).startswith(b"-ERR commands on two databases are not supported: use")


def test_a_transaction_or_script_selects_only_its_own_database(client: Conversation) -> None:
    script = "EVAL \"redis.call('INCR', 'n') return redis.call('SELECT', ARGV[1])\" 0 "
    assert client.ask("SELECT 1", "MULTI", "SELECT 1", "INCR n", "EXEC").endswith(b"+OK\r\n:1\r\n")
    assert client.ask(script + "1") == b"+OK\r\n"
    assert b"two databases" in client.ask("MULTI", "SELECT 2", "INCR n", "EXEC")
    assert b"two databases" in client.ask(script + "2")
    assert client.ask("GET n", "SELECT 2", "GET n") == b"$1\r\n2\r\n+OK\r\n$-1\r\n"


def test_patterns_of_sort_need_the_right_to_read_all_keys(client: Conversation) -> None:
    client.ask("RPUSH l 1", "SET secret1 x", "ACL SETUSER u on nopass +@all ~l*", "AUTH u x")
    assert client.ask("SORT_RO l GET #") == b"*1\r\n$1\r\n1\r\n"
    script = "EVAL \"return redis.call('SORT_RO', 'l', 'GET', 'secret*')\" 0"
    assert b"can't access" in client.ask(script)
    for line in ("SORT_RO l GET secret*", "SORT l BY secret*", "SORT l GET secret* STORE l2"):
        assert client.ask(line).startswith(b"-NOPERM")
    client.ask("ACL SETUSER u %R~*")
    assert client.ask("SORT_RO l GET secret*") == client.ask(script) == b"*1\r\n$1\r\nx\r\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mode", "line", "advice"),
    [
        ("standalone", "CLUSTER SLOTS", "use a client for a single Redis"),
        ("cluster", "SELECT 1", "--mode standalone"),
        ("cluster", "GET a", "--mode standalone"),
        ("cluster", "MGET a b", "--mode standalone"),
    ],
)
def test_the_log_says_once_what_to_do_about_a_client_of_the_other_mode(
    caplog: pytest.LogCaptureFixture, mode: str, line: str, advice: str
) -> None:
    world = opened(mode=mode)
    client = world.connect(world.others(world.leader(1))[0])
    with caplog.at_level(logging.INFO, "eraft.node"):
        client.ask(line, line)
    assert caplog.text.count(advice) == 1


@pytest.mark.slow
def test_a_transaction_may_ask_about_the_server(client: Conversation) -> None:
    client.ask("HELLO 3")
    lines = ("INFO cluster", "CONFIG GET databases", "CLIENT ID", "WAIT x 0", "SCRIPT LOAD return")
    for more in ("PING", "GET missing", "SET a 1", "EVAL return 0", "DBSIZE"):
        replies = client.ask(*lines, more)
        assert client.ask("MULTI", *lines, more).count(b"+QUEUED") == 6
        assert client.ask("EXEC") == b"*6\r\n" + replies
