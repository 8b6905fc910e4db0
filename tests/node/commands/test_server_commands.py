"""Server commands: their reply values, and their effects on the session.

`test_against_redis.py` compares the replies that are the same in Redis.
"""

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.node.commands.context import Usage
from eraft.node.commands.error_texts import NO_REPLY
from eraft.node.commands.statistics import Rates, Statistics
from eraft.node.observers import Link
from eraft.node.routing.cluster_view import node_name
from eraft.node.session.session import ReplyMode, Session
from eraft.shardkv.command_table.specs import ALL_COMMANDS, COMMANDS
from eraft.types import BUCKETS
from tests.node.commands.local_node import Do, LocalNode


@pytest.fixture
def node() -> LocalNode:
    return LocalNode()


@pytest.fixture
def session(node: LocalNode) -> Session:
    return node.connect()


@pytest.fixture
def do(node: LocalNode, session: Session) -> Do:
    """Execute a command, given as one string split at blanks, as the node would."""
    return lambda line: node.execute(session, line)


def error(text: str) -> resp.ReplyError:
    return resp.ReplyError(text.encode())


def lines(text: bytes, sep: str = "=", of: str = " ") -> dict[str, str]:
    pairs = text.decode().strip().split(of)
    return dict(pair.split(sep, 1) for pair in pairs)


# The connection


def test_quit(do: Do, session: Session) -> None:
    assert do("QUIT") == resp.OK
    assert session.closing


def test_hello(do: Do, session: Session) -> None:
    first = do("HELLO")
    assert first[b"proto"] == 2
    reply = do("HELLO 3 AUTH default anything SETNAME me")
    assert reply == {
        b"server": b"redis",
        b"version": b"7.4.0",
        b"proto": 3,
        b"id": session.id,
        b"mode": b"cluster",
        b"role": b"replica",
        b"modules": [],
    }
    assert list(reply) == list(first)
    assert (session.protocol, session.name) == (3, b"me")
    assert do("HELLO")[b"proto"] == 3
    assert do("HELLO 2")[b"proto"] == 2
    assert session.protocol == 2


def test_hello_names_the_role() -> None:
    node = LocalNode(leads=True)
    assert node.execute(node.connect(), "HELLO 3")[b"role"] == b"master"


def test_reset(do: Do, session: Session) -> None:
    do("HELLO 3 SETNAME me")
    do("READONLY")
    do("CLIENT REPLY OFF")
    assert do("RESET") == resp.Simple(b"RESET")
    assert (session.protocol, session.name, session.readonly) == (2, b"", False)
    assert session.reply_mode is ReplyMode.ON


def test_readonly(do: Do, session: Session) -> None:
    assert do("READONLY") == resp.OK
    assert session.readonly
    assert do("ASKING") == resp.OK
    assert session.readonly
    assert do("READWRITE") == resp.OK
    assert not session.readonly


# CLIENT


def test_client_names(do: Do, session: Session) -> None:
    bad = error("ERR Client names cannot contain spaces, newlines or special characters.")
    assert do("CLIENT GETNAME") is None
    assert do("CLIENT SETNAME a@b") == resp.OK
    assert do([b"CLIENT", b"SETNAME", b"a b"]) == bad
    assert do([b"HELLO", b"3", b"SETNAME", b"a\nb"]) == bad
    assert do("CLIENT GETNAME") == b"a@b"
    assert do([b"CLIENT", b"SETNAME", b""]) == resp.OK
    assert do("CLIENT GETNAME") is None
    assert do("CLIENT ID") == session.id


def test_client_setinfo(do: Do, session: Session) -> None:
    assert do("CLIENT SETINFO lib-name redis-py") == resp.OK
    assert do("CLIENT SETINFO LIB-VER 8.1") == resp.OK
    assert (session.lib_name, session.lib_ver) == (b"redis-py", b"8.1")
    assert do("CLIENT SETINFO foo x") == error("ERR Unrecognized option 'foo'")
    assert do([b"CLIENT", b"SETINFO", b"LIB-NAME", b"a b"]) == error(
        "ERR lib-name cannot contain spaces, newlines or special characters."
    )


def test_long_client_names_are_refused(do: Do, session: Session) -> None:
    """A node would have to hold them for as long as the connection lasts."""
    longest = b"x" * limits.CLIENT_NAME_BYTES
    for command in ("CLIENT SETNAME", "HELLO 3 SETNAME", "CLIENT SETINFO lib-name"):
        assert not isinstance(do([*command.encode().split(), longest]), resp.ReplyError)
        refusal = do([*command.encode().split(), longest + b"x"])
        assert refusal.endswith(b"cannot be longer than 256 bytes.")
    assert session.name == session.lib_name == longest


def test_client_info(node: LocalNode, do: Do, session: Session) -> None:
    client = node.node.service.clients[session.id]
    client.receive(b"*1\r\n$")
    client.replies.open(1, 2, 0.0)
    client.replies.open(1, 2, 0.0).fill(bytes(100))
    node.world.tick(20)
    do("CLIENT SETNAME me")
    do("CLIENT SETINFO LIB-VER 8.1")
    text = do("CLIENT INFO")
    assert isinstance(text, resp.Verbatim)
    assert text.endswith(b"\n")
    found = lines(text)
    assert found["id"] == "1"
    assert (found["addr"], found["laddr"], found["name"]) == ("10.0.0.9:5000", "l:1", "me")
    assert (found["age"], found["idle"], found["flags"]) == ("1", "0", "N")
    assert (found["cmd"], found["user"], found["resp"]) == ("client|info", "default", "2")
    assert (found["lib-name"], found["lib-ver"]) == ("", "8.1")
    assert (found["qbuf"], found["oll"], found["omem"], found["tot-mem"]) == (
        "5",
        "2",
        "100",
        "105",
    )
    session.readonly = True
    assert lines(do("CLIENT INFO"))["flags"] == "r"


def test_client_list(do: Do, node: LocalNode) -> None:
    node.connect("[::1]:3")
    text = do("CLIENT LIST")
    assert [lines(line)["addr"] for line in text.splitlines()] == ["10.0.0.9:5000", "[::1]:3"]
    assert do("CLIENT LIST TYPE normal") == text
    assert do("CLIENT LIST TYPE replica") == b""
    assert lines(do("CLIENT LIST ID 9 2 -1"))["cmd"] == "NULL"


def test_latency_histogram(do: Do, node: LocalNode) -> None:
    assert do("LATENCY HISTOGRAM") == {}
    for duration_s, count in ((0.0002, 3), (0.0002, 1), (0.004, 2), (60.0, 1)):
        node.context.turn.timings.writes.add(duration_s, count)
    writes = {b"write": {b"calls": 7, b"histogram_usec": {250: 4, 5000: 6}}}
    assert do("LATENCY HISTOGRAM") == writes
    assert do("LATENCY HISTOGRAM read WRITE") == writes
    assert do("LATENCY HISTOGRAM read get") == {}


def test_client_reply(do: Do, session: Session) -> None:
    for line, mode, reply in [
        ("CLIENT REPLY SKIP", ReplyMode.SKIP, NO_REPLY),
        ("CLIENT REPLY ON", ReplyMode.ON, resp.OK),
        ("CLIENT REPLY off", ReplyMode.OFF, NO_REPLY),
        ("CLIENT REPLY SKIP", ReplyMode.OFF, NO_REPLY),
        ("CLIENT REPLY x", ReplyMode.OFF, error("ERR syntax error")),
        ("CLIENT REPLY ON", ReplyMode.ON, resp.OK),
    ]:
        assert do(line) == reply
        assert session.reply_mode is mode


@pytest.fixture
def sessions(node: LocalNode, session: Session) -> list[Session]:
    """Connections 1 (the one that acts) to 4; 3 and 4 have the same address."""
    return [session, *(node.connect(addr) for addr in ("a:1", "b:1", "b:1"))]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "killed", "closing"),
    [
        ("TYPE normal", [2, 3, 4], False),
        ("TYPE NORMAL SKIPME yes", [2, 3, 4], False),
        ("TYPE normal SKIPME no", [2, 3, 4], True),
        ("SKIPME yes", [2, 3, 4], False),
        ("TYPE replica", [], False),
        ("ID 2", [2], False),
        ("ID 1", [], False),
        ("ID 1 SKIPME no", [], True),
        ("ID 99", [], False),
        ("ADDR b:1", [3, 4], False),
        ("ADDR b:1 ID 3", [3], False),
        ("LADDR l:1 USER default", [2, 3, 4], False),
        ("LADDR x:1", [], False),
    ],
)
def test_client_kill(
    do: Do, node: LocalNode, sessions: list[Session], line: str, killed: list[int], closing: bool
) -> None:
    assert do(f"CLIENT KILL {line}") == len(killed) + closing
    assert node.closed == killed
    assert sessions[0].closing == closing


def test_client_kill_by_address_alone(do: Do, node: LocalNode, sessions: list[Session]) -> None:
    assert do("CLIENT KILL b:1") == resp.OK
    assert node.closed == [3, 4]
    assert do("CLIENT KILL x:1") == error("ERR No such client")
    assert do("CLIENT KILL 10.0.0.9:5000") == resp.OK
    assert sessions[0].closing


# COMMAND


def test_command_lists_every_command(do: Do) -> None:
    entries = do("COMMAND")
    assert [entry[0] for entry in entries] == sorted(name.lower() for name in COMMANDS)
    assert all(len(entry) == 10 for entry in entries)
    assert do("COMMAND INFO") == entries
    assert do("COMMAND COUNT") == len(entries)
    assert list(do("COMMAND DOCS")) == [entry[0] for entry in entries]
    assert do("COMMAND LIST") == sorted(name.lower() for name in ALL_COMMANDS)


def test_command_info(do: Do) -> None:
    (mget, nothing, kill) = do("COMMAND INFO mget nosuch CLIENT|KILL")
    assert nothing is None
    assert mget[:6] == [b"mget", -2, [b"readonly", b"fast"], 1, -1, 1]
    assert mget[6:8] == [[b"@read", b"@string", b"@fast"], [b"request_policy:multi_shard"]]
    assert mget[8] == [
        {
            b"flags": [b"RO", b"access"],
            b"begin_search": {b"type": b"index", b"spec": {b"index": 1}},
            b"find_keys": {
                b"type": b"range",
                b"spec": {b"lastkey": -1, b"keystep": 1, b"limit": 0},
            },
        }
    ]
    assert kill[0] == b"client|kill"


def test_command_docs_and_list(do: Do) -> None:
    docs = do("COMMAND DOCS get client nosuch")
    assert list(docs) == [b"get", b"client"]
    assert set(docs[b"get"]) == {b"summary", b"since", b"group", b"arguments"}
    assert b"arguments" not in docs[b"client"]
    assert b"client|kill" in docs[b"client"][b"subcommands"]
    assert do("COMMAND LIST FILTERBY PATTERN client|l*") == [b"client|list"]
    assert do("COMMAND LIST FILTERBY MODULE x") == []
    assert do("COMMAND LIST FILTERBY ACLCAT nosuch") == []
    assert b"get" in do("COMMAND LIST FILTERBY ACLCAT STRING")
    long = b"x" * (limits.PATTERN_SIZE_BYTES + 1)
    assert do([b"COMMAND", b"LIST", b"FILTERBY", b"PATTERN", long]) == error("ERR syntax error")


# CONFIG, INFO, TIME


def test_the_keys_of_a_command_with_a_token_are_also_those_of_the_command(do: Do) -> None:
    once = "COMMAND GETKEYS eraft.once k token"
    assert do(once) == [b"k"]
    assert do(f"{once} mset a 1 b 2") == [b"k", b"a", b"b"]
    assert do(f"{once} eval script 2 a b c") == [b"k", b"a", b"b"]
    assert do(f"{once} ping") == b"ERR The command has no key arguments"


def test_config_get_has_limits(do: Do) -> None:
    too_many = error("REFUSED too many patterns, or too long ones")
    assert do(b"CONFIG GET ".split() + [b"a"] * (limits.CONFIG_PATTERNS + 1)) == too_many
    assert do([b"CONFIG", b"GET", b"*" * (limits.CONFIG_PATTERNS_BYTES + 1)]) == too_many


def test_comparing_words_with_patterns_counts_as_work(do: Do, node: LocalNode) -> None:
    """It takes far longer than to receive the pattern."""
    for command in ("CONFIG GET", "COMMAND LIST FILTERBY PATTERN"):
        budget = node.context.turn.answer_budget
        before_bytes = budget.left_bytes
        do([*command.encode().split(), b"[ab]" * 250])
        assert before_bytes - budget.left_bytes > 1 * limits.MIB


def test_config_resetstat(do: Do, node: LocalNode) -> None:
    node.context.statistics.count_call(b"GET")
    assert do("CONFIG RESETSTAT") == resp.OK
    assert not node.context.statistics.command_calls


def test_time(do: Do, node: LocalNode) -> None:
    seconds, microseconds = map(int, do("TIME"))
    assert seconds * 1000 + microseconds / 1000 == node.context.turn.wall_ms


def sections(text: bytes) -> dict[str, dict[str, str]]:
    found = {}
    for section in text.decode().split("\r\n\r\n") if text else []:
        head, *body = section.removesuffix("\r\n").split("\r\n")
        assert head.startswith("# ")
        found[head[2:]] = dict(line.split(":", 1) for line in body)
    return found


def count_calls(statistics: Statistics) -> None:
    """Count 7 calls, of which one was rejected and two failed."""
    for name in (b"GET",) * 5 + (b"CLIENT|ID",) * 2:
        statistics.count_call(name)
    statistics.count_error(b"GET", b"-ERR wrong number of arguments for 'get' command\r\n")
    for _ in range(2):
        statistics.count_error(b"CLIENT|ID", b"-WRONG x\r\n")


def test_errors_of_scripts_do_not_harm_info(do: Do, node: LocalNode) -> None:
    errors = (b"", b" x", b"\xff x", b"a:b x", b"X" * 65, b"OWN x")
    for error in (*errors, *(b"E%d" % i for i in range(200))):
        node.context.statistics.count_error(b"EVAL", b"-%b\r\n" % error)
    found = sections(do("INFO errorstats"))["Errorstats"]
    assert len(found) == 128
    assert found["errorstat_OWN"] == "count=1"
    assert found["errorstat_ERR"] == "count=79"  # 5 without a word, and 74 of the 200


def test_info(do: Do, node: LocalNode) -> None:
    context, counts = node.context, node.context.turn.counts
    counts.hits, counts.misses, counts.expired = 9, 4, 3
    counts.input_bytes, counts.output_bytes = 1000, 2000
    count_calls(context.statistics)
    context.statistics.plain_redirects = 5
    context.statistics.rates = Rates(17, 2048, 512)
    context.scripts.add(b"return 1")
    context.usage = Usage(50_000_000, 1.25, 0.5, 80_000_000, 16 << 30, "Linux 6.1 x86_64")
    context.count_keys = lambda: (10, 3)
    node.node.counters["connections_refused"] = 2
    node.world.tick(40)
    text = do("INFO")
    assert isinstance(text, resp.Verbatim)
    assert b"\n" not in text.replace(b"\r\n", b"")
    found = sections(text)
    assert list(found) == [
        *("Server", "Clients", "Memory", "Persistence", "Stats"),
        *("Replication", "CPU", "Errorstats", "Cluster", "Keyspace", "Eraft"),
    ]
    server = found["Server"]
    uptime_s = int(context.turn.now_s - context.started_s)
    assert uptime_s >= 2
    assert server["redis_version"] == "7.4.0"
    assert server["redis_mode"] == "cluster"
    assert (server["run_id"], server["process_id"]) == (context.run_id, str(context.pid))
    assert (server["tcp_port"], server["uptime_in_seconds"]) == ("6379", str(uptime_s))
    assert (server["os"], server["hz"]) == ("Linux 6.1 x86_64", "20")
    clients = found["Clients"]
    assert (clients["connected_clients"], clients["blocked_clients"]) == ("1", "0")
    assert clients["maxclients"] == str(limits.CLIENT_CONNECTIONS)
    memory = found["Memory"]
    assert (memory["used_memory"], memory["used_memory_human"]) == ("50000000", "47.68M")
    assert (memory["used_memory_peak"], memory["used_memory_peak_perc"]) == ("80000000", "62.50%")
    assert (memory["total_system_memory_human"], memory["maxmemory_human"]) == ("16.00G", "0B")
    assert (memory["number_of_cached_scripts"], memory["number_of_libraries"]) == ("1", "0")
    assert (found["CPU"]["used_cpu_sys"], found["CPU"]["used_cpu_user"]) == ("0.500000", "1.250000")
    assert found["Persistence"]["aof_last_write_status"] == "ok"
    started_s = int(context.turn.wall_ms / 1000 - (context.turn.now_s - context.started_s))
    assert found["Persistence"]["rdb_last_save_time"] == str(started_s)  # as in Redis
    expected = {
        "total_commands_processed": 6,
        "total_connections_received": 1,
        "instantaneous_ops_per_sec": 17,
        "instantaneous_input_kbps": "2.00",
        "total_net_input_bytes": 1000,
        "total_net_output_bytes": 2000,
        "keyspace_hits": 9,
        "keyspace_misses": 4,
        "expired_keys": 3,
        "evicted_keys": 0,
        "rejected_connections": 2,
        "total_error_replies": 8,
    }
    assert {name: found["Stats"][name] for name in expected} == {
        name: str(value) for name, value in expected.items()
    }
    assert found["Errorstats"]["errorstat_MOVED"] == "count=5"
    assert found["Replication"]["role"] == "slave"
    assert found["Cluster"] == {"cluster_enabled": "1"}
    assert found["Keyspace"] == {"db0": "keys=10,expires=3,avg_ttl=0"}
    assert found["Eraft"]["node_id"] == str(node.node_id)
    assert found["Eraft"]["table_version"] == str(node.node.table.version)
    assert found["Eraft"]["groups_led"] == "0"


def test_info_of_moves(do: Do, node: LocalNode) -> None:
    names = {"epoch": 9, "start": 0, "end": 99, "src": 1, "dst": 2, "phase": "copies"}
    copied = {"rows": 5, "bytes": 70, "passes": 0, "waits": "no room, no leader"}
    node.context.progress = lambda: [names | copied]
    node.context.moved = [{"epoch": 4, "frozen_ms": 30}, {"epoch": 7, "frozen_ms": 8}]
    shown = sections(do("INFO eraft"))["Eraft"]
    assert (shown["last_freeze_ms"], shown["longest_freeze_ms"]) == ("8", "30")
    move = "start=0,end=99,src=1,dst=2,phase=copies,rows=5,bytes=70,passes=0"
    assert shown["move9"] == f"{move},waits=no room; no leader"


def test_info_of_chosen_sections(do: Do, node: LocalNode) -> None:
    assert do("INFO nosuch") == b""
    assert do("INFO CLUSTER") == b"# Cluster\r\ncluster_enabled:1\r\n"
    count_calls(node.context.statistics)
    assert do("INFO keyspace cluster") == b"# Cluster\r\ncluster_enabled:1\r\n\r\n# Keyspace\r\n"
    counts = "calls=%d,usec=0,usec_per_call=0.00,rejected_calls=%d,failed_calls=%d"
    stats = {"cmdstat_client|id": counts % (2, 0, 2), "cmdstat_get": counts % (4, 1, 0)}
    assert sections(do("INFO commandstats"))["Commandstats"] == stats
    everything = set(sections(do("INFO everything")))
    assert everything == set(sections(do("INFO"))) | {"Commandstats"}
    assert set(sections(do("INFO default commandstats"))) == everything


# CLUSTER


def test_cluster(do: Do, node: LocalNode) -> None:
    mine, other = node_name("test", node.node_id), node_name("test", node.leader)
    assert do("CLUSTER KEYSLOT foo") == 12182
    assert do("CLUSTER KEYSLOT {foo}x") == 12182
    assert do("CLUSTER MYID") == mine.encode()
    ((start, end, master, replica),) = do("CLUSTER SLOTS")
    assert (start, end) == (0, BUCKETS - 1)
    assert (master[2], replica[2]) == (other.encode(), mine.encode())
    assert len(do("CLUSTER SHARDS")) == 1
    assert isinstance(do("CLUSTER NODES"), resp.Verbatim)
    assert do("CLUSTER NODES").count(b"\n") == 2
    assert do("CLUSTER INFO").startswith(b"cluster_state:ok\r\n")
    assert do("CLUSTER REPLICAS x") == error("ERR Unknown node x")
    (line,) = do(f"CLUSTER SLAVES {other}")
    assert b"myself,slave" in line


def test_cluster_links(do: Do, node: LocalNode) -> None:
    links = [Link(node.leader, True, 1234, 30), Link(node.leader, False, 1236, 0)]
    node.context.observers.describe_links = lambda: links
    to, back = do("CLUSTER LINKS")
    assert to == {
        b"direction": b"to",
        b"node": node_name("test", node.leader).encode(),
        b"create-time": 1234,
        b"events": b"rw",
        b"send-buffer-allocated": 30,
        b"send-buffer-used": 30,
    }
    assert (back[b"direction"], back[b"node"], back[b"events"]) == (b"from", to[b"node"], b"r")


def test_the_two_links_of_a_node_follow_each_other(do: Do, node: LocalNode) -> None:
    links = [Link(node_id, outgoing, 1, 0) for outgoing in (True, False) for node_id in (2, 3)]
    node.context.observers.describe_links = lambda: links
    assert [(link[b"node"].decode(), link[b"direction"]) for link in do("CLUSTER LINKS")] == [
        (node_name("test", node_id), way) for node_id in (2, 3) for way in (b"to", b"from")
    ]


@pytest.mark.parametrize("container", ["CLIENT", "CLUSTER", "COMMAND", "CONFIG"])
def test_help(do: Do, container: str) -> None:
    reply = do(f"{container} HELP")
    assert all(isinstance(line, resp.Simple) for line in reply)
    assert reply[0].startswith(container.encode() + b" <subcommand> ")
    named = {line for line in reply[1:] if not line.startswith(b" ")}
    names = {spec.name.partition(b"|")[2] for spec in COMMANDS[container.encode()].subcommands}
    assert named == names
    assert reply[-2:] == [b"HELP", b"    Describes the subcommands."]
