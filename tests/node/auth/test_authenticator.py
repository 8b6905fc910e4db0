"""Who gets into a cluster, in a simulated one with real nodes."""

from itertools import cycle

import pytest

from eraft import limits
from eraft.metaserver.users import Accounts, User
from eraft.node.admin.admin_client import AdminClient
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World


def ask(world: World, client: Conversation, *commands: str) -> list[bytes]:
    """Send commands in one pipeline and return the first line of each reply."""
    before = len(client.received)
    client.send(b"".join(encoded(*command.encode().split()) for command in commands))
    world.until(lambda: client.received.count(b"\r\n", before) >= len(commands), ticks=100)
    return client.received[before:].split(b"\r\n")[:-1]


@pytest.fixture
def world() -> World:
    return opened()


def test_a_password_holds_on_all_nodes_within_a_second(world: World) -> None:
    before = world.now_s
    assert ask(world, world.connect(1), "ACL SETUSER default >secret") == [b"+OK"]
    for node_id in world.nodes:
        world.until(lambda node_id=node_id: world.nodes[node_id].authenticator.revision == 1)
        client = world.connect(node_id)
        assert (
            ask(world, client, "PING", "SET a 1", "GET a", "INFO")
            == [b"-NOAUTH Authentication required."] * 4
        )
        assert ask(world, client, "AUTH wrong") == [
            b"-WRONGPASS invalid username-password pair or user is disabled."
        ]
        assert ask(world, client, "AUTH secret", "PING") == [b"+OK", b"+PONG"]
    assert world.now_s - before < 1


def test_without_a_password_only_the_own_machine_comes_in_whatever_it_sends(world: World) -> None:
    authenticator = world.nodes[1].authenticator
    authenticator._insecure = False
    near, far = ("10.0.0.1:9", "10.0.0.1:1"), ("10.0.0.9:9", "10.0.0.1:1")
    assert authenticator.authenticate(b"default", b"x", near) is authenticator.accounts[b"default"]
    assert authenticator.authenticate(b"default", b"x", far) is None


def test_no_client_awaits_a_password_that_no_supervisor_can_set(world: World) -> None:
    authenticator = world.nodes[1].authenticator
    authenticator._awaits_password = True
    assert ask(world, world.connect(2), "ACL SETUSER default -@admin") == [b"+OK"]
    world.until(lambda: authenticator.revision == 1)
    assert ask(world, world.connect(1), "PING") == [b"+PONG"]


def test_commands_behind_a_change_of_users_see_it(world: World) -> None:
    pipeline = ("ACL SETUSER x on >p +ping +acl|whoami", "AUTH x p", "PING", "GET a")
    assert ask(world, world.connect(world.leader(1)), *pipeline) == [
        *(b"+OK", b"+OK", b"+PONG"),
        b"-NOPERM this user has no permissions to run the 'get' command",
    ]


def test_open_connections_follow_their_user(world: World) -> None:
    leader = world.leader(1)
    client, admin = world.connect(leader), world.connect(2)
    ask(world, admin, "ACL SETUSER x on >p ~app:* +@read +@write")
    world.until(lambda: world.nodes[leader].authenticator.revision == 1)
    ask(world, client, "AUTH x p")
    no_key = b"-NOPERM this user has no permissions to access one of the keys used as arguments"
    commands = ("SET app:1 a", "SET other a", "GET app:1", "GET ap")
    assert ask(world, client, *commands) == [b"+OK", no_key, b"$1", b"a", no_key]
    ask(world, admin, "ACL SETUSER x -set")
    world.until(lambda: world.nodes[leader].authenticator.revision == 2)
    assert ask(world, client, "SET app:1 b") == [
        b"-NOPERM this user has no permissions to run the 'set' command"
    ]
    other = world.connect(leader)
    assert other.ask("ACL LOG 1").endswith(b"lib-name= lib-ver=\r\n")
    ask(world, admin, "ACL DELUSER x")
    world.until(lambda: client.closed != "")
    assert client.closed == "its user was removed"


@pytest.mark.parametrize(
    ("args", "reply"),
    [
        ((b"SETUSER", b""), b"-ERR Usernames can't be empty"),
        ((b"SETUSER", b"x", b"", b"on"), b"+OK"),
        ((b"DELUSER", b""), b":0"),
    ],
)
def test_an_empty_argument_makes_no_malformed_request(
    world: World, args: tuple[bytes, ...], reply: bytes
) -> None:
    client = world.connect(1)
    client.send(encoded(b"ACL", *args))
    world.until(lambda: bool(client.received))
    assert client.received == reply + b"\r\n"


def test_the_log_tells_where_a_command_was_refused(world: World) -> None:
    leader = world.leader(1)
    ask(world, world.connect(leader), "ACL SETUSER x on >p ~* +eval +multi +discard")
    world.until(lambda: world.nodes[leader].authenticator.revision == 1)
    client = world.connect(leader)
    ask(world, client, "AUTH x p", "GET a", "MULTI", "GET a", "DISCARD")
    client.ask(encoded(b"EVAL", b"return redis.call('GET', KEYS[1])", b"1", b"a"))
    found = [it.context for it in world.nodes[leader].authenticator.denials]
    assert found == [b"lua", b"multi", b"toplevel"]


def test_a_transaction_needs_the_permissions_of_its_end(world: World) -> None:
    leader = world.leader(1)
    client, admin = world.connect(leader), world.connect(2)
    ask(world, admin, "ACL SETUSER x on >p ~* +@all")
    world.until(lambda: world.nodes[leader].authenticator.revision == 1)
    assert ask(world, client, "AUTH x p", "MULTI", "SET a 1") == [b"+OK", b"+OK", b"+QUEUED"]
    ask(world, admin, "ACL SETUSER x -set")
    world.until(lambda: world.nodes[leader].authenticator.revision == 2)
    refused = b"-NOPERM this user has no permissions to run the 'set' command"
    assert ask(world, client, "EXEC", "GET a") == [refused, b"$-1"]


def test_fast_path_writes_of_limited_users_take_the_fast_path(world: World) -> None:
    leader = world.leader(1)
    client = world.connect(leader)
    ask(world, client, "ACL SETUSER x on nopass ~app:* ~b:* +@read +@write", "AUTH x p")
    statistics = world.nodes[leader].service.statistics
    for key, is_fast in (("app:1", 1), ("b:", 1), ("b", 0), ("other", 0)):
        before = statistics.counters["plain_writes"]
        ask(world, client, f"SET {key} a")
        assert statistics.counters["plain_writes"] - before == is_fast, key


@pytest.mark.slow
def test_users_survive_a_restart_without_the_metaserver(world: World) -> None:
    ask(world, world.connect(1), "ACL SETUSER default >secret")
    world.until(lambda: all(node.authenticator.revision == 1 for node in world.nodes.values()))
    world.tick(40)
    for node_id in (1, 2, 3):
        world.crash(node_id)
    world.start(2)
    world.tick()
    assert ask(world, world.connect(2), "PING", "AUTH secret") == [
        *(b"-NOAUTH Authentication required.", b"+OK")
    ]


def test_a_node_that_does_not_know_the_users_lets_nobody_in(world: World) -> None:
    late = world.add({1: "10.0.0.1:7000"})
    for node_id in (1, 2, 3):
        world.cut_link(node_id, late)
    client = world.connect(late)
    loading = b"-LOADING this node does not know the cluster's users yet"
    assert ask(world, client, "PING", "AUTH default x", "GET a") == [loading] * 3
    long = "MSET" + " {k}a 1" * 100
    assert ask(world, client, long, f"SET a {'x' * 100_000}", "PING") == [loading] * 3
    world.heal()
    world.until(lambda: world.nodes[late].authenticator.revision == 0)
    assert ask(world, client, "PING") == [b"+PONG"]


def test_a_command_that_waits_is_refused_once_the_cluster_is_reserved(world: World) -> None:
    leader = world.leader(1)
    node_id = world.others(leader)[0]
    client = world.connect(node_id)
    world.crash(leader)
    client.send("SET a 1")
    world.tick()
    authenticator = world.nodes[node_id].authenticator
    users = {"default": User(enabled=True, any_password=True, commands=("+@all",), keys=("~*",))}
    with world.acting(node_id):
        authenticator.learn(Accounts(authenticator.revision + 1, "other", users))
    world.until(lambda: b"\r\n" in client.received)
    assert client.received == b"-LOADING a backup is being restored\r\n"
    assert ask(world, client, "MSET" + " {k}a 1" * 100) == [b"-LOADING a backup is being restored"]


def test_only_operators_get_answers_at_the_admin_port(world: World) -> None:
    ask(world, world.connect(1), "ACL SETUSER default >secret")
    ask(world, world.connect(1), "AUTH secret", "ACL SETUSER x on >p +get")
    node = world.nodes[1]
    admin = AdminClient(node, lambda: None, lambda why, at_once: None)
    for command, reply in (
        ("STATUS", b"-NOAUTH"),
        ("PING", b"+PONG"),
        ("AUTH default wrong", b"-WRONGPASS"),
        ("META QUERY", b"-NOAUTH"),
        ("AUTH x p", b"+OK"),
        ("STATUS", b"-NOPERM this user is no operator"),
        ("AUTH default secret", b"+OK"),
        ('META SETUSER x "~a b"', b"-ERR Error in ACL SETUSER modifier '~a b': Syntax error"),
        ("META SETUSER x +nosuch", b"-ERR Error in ACL SETUSER modifier '+nosuch': Unknown"),
        ("STATUS", b"$"),
    ):
        with world.acting(1):
            admin.receive(command.encode() + b"\r\n")
        world.settle()
        assert admin.replies.take().startswith(reply), command


def test_strangers_can_send_little(world: World) -> None:
    ask(world, world.connect(1), "ACL SETUSER default >secret")
    client = world.connect(1)
    client.send(b"*1000\r\n")
    world.until(lambda: b"Protocol error: invalid multibulk length" in client.received)
    client = world.connect(1)
    client.send(b"*2\r\n$4\r\nAUTH\r\n$%d\r\n" % (limits.ANONYMOUS_VALUE_BYTES + 1))
    world.until(lambda: b"Protocol error: invalid bulk length" in client.received)
    client = world.connect(world.leader(1))
    value = b"x" * 2 * limits.ANONYMOUS_VALUE_BYTES
    client.send(encoded(b"AUTH", b"secret") + encoded(b"SET", b"a", value))
    world.until(lambda: client.received.count(b"\r\n") == 2)
    assert client.received.startswith(b"+OK\r\n")


def test_other_machines_need_a_password_unless_told_otherwise(world: World) -> None:
    authenticator = world.nodes[1].authenticator
    authenticator._insecure = False
    for addr, gets_in in (("10.0.0.9:5", False), ("10.0.0.1:5", True), ("127.0.0.1:5", True)):
        assert (authenticator.enter(addr, "10.0.0.1:6379") is not None) == gets_in
    assert authenticator.refusal().startswith(b"DENIED the cluster has no password yet")


@pytest.mark.parametrize("command", ["INCRBYFLOAT a 1", "ACL SETUSER y on nopass +@all"])
def test_a_command_that_waits_needs_the_permissions_of_its_turn(world: World, command: str) -> None:
    admin, client = world.connect(2), world.connect(world.leader(1))
    ask(world, admin, "ACL SETUSER x on >p ~* +@all")
    world.until(lambda: world.nodes[client.node_id].authenticator.revision == 1)
    ask(world, client, "AUTH x p")
    client.received = b""
    world.stalled.update(world.others(client.node_id))
    client.send("GET a", command)
    assert client.client.held is not None
    accounts = world.nodes[client.node_id].authenticator.copy.with_user("x", ("-@all", "+get"))
    with world.acting(client.node_id) as node:
        node.authenticator.learn(accounts)
    world.stalled.clear()
    world.until(lambda: client.received.count(b"\r\n") == 2)
    name = command.split()[0].lower()
    assert client.received.startswith(b"$-1\r\n-NOPERM this user has no permissions to run the")
    assert name.encode() in client.received


LIBRARY = b"#!lua name=l\nredis.register_function('f', function() return '%b' end)"


@pytest.mark.ci
def test_a_node_gets_newer_users_and_functions_without_the_metaserver() -> None:
    world = opened(nodes=6, replicas=3, members=3)
    admin = world.connect(4)
    admin.send(encoded(b"FUNCTION", b"LOAD", LIBRARY % b"old"))
    world.until(lambda: world.nodes[6].authenticator.revision == 1)
    world.stop(6)
    admin.send(encoded(b"FUNCTION", b"LOAD", b"REPLACE", LIBRARY % b"new"))
    world.until(lambda: world.nodes[4].authenticator.revision == 2)
    world.crash(1), world.crash(2)
    world.start(6)
    world.until(lambda: world.nodes[6].authenticator.revision == 2)
    assert ask(world, world.connect(6), "FCALL f 0") == [b"$3", b"new"]


@pytest.mark.slow
@pytest.mark.parametrize("alone", [False, True])
def test_a_node_that_starts_listens_for_changes_before_it_lets_anybody_in(
    world: World, alone: bool
) -> None:
    node_id = world.others(world.leader(0))[0]
    admin = world.connect(world.leader(0))
    ask(world, admin, "ACL SETUSER x on >old")
    world.until(lambda: world.nodes[node_id].authenticator.revision == 1)
    world.stop(node_id)
    ask(world, admin, "ACL SETUSER x resetpass >new")
    world.isolate(node_id)
    world.start(node_id)
    client = world.connect(node_id)
    assert client.ask("AUTH x old") == b""
    if not alone:
        world.heal()
    world.until(lambda: client.received != b"")
    assert client.received.startswith(b"+OK" if alone else b"-WRONGPASS")


def start_starved(world: World, node_id: int, slowdown: int) -> None:
    """Start a node that is cut off, and whose authenticator gets only one of so many ticks."""
    world.isolate(node_id)
    world.start(node_id)
    authenticator = world.nodes[node_id].authenticator
    tick, skips = authenticator.tick, cycle(range(slowdown))
    authenticator.tick = lambda: next(skips) or tick()


@pytest.mark.parametrize(
    ("sent", "slowdown", "expected", "held_s"),
    [
        ("ping", 3, b"+PONG", 3),
        ("PING", 5, b"-LOADING this node does not know", limits.HOLD_LONGEST_S),
        ("INCR a", 3, b"-LOADING this node does not know", limits.HOLD_NO_LEADER_S),
        ("PING | INCR a", 3, b"-LOADING this node does not know", limits.HOLD_NO_LEADER_S),
    ],
)
def test_a_starved_node_holds_only_handshakes_longer(world, sent, slowdown, expected, held_s):
    world.stop(1)
    start_starved(world, 1, slowdown)
    began_s = world.now_s
    client = world.connect(1)
    client.send(*sent.split(" | "))
    world.until(lambda: client.received != b"")
    assert client.received.startswith(expected)
    assert world.now_s - began_s == pytest.approx(held_s, abs=0.2)


@pytest.mark.parametrize(("password", "expected"), [("new", b"+OK"), ("old", b"-WRONGPASS")])
def test_a_login_waits_for_the_users_that_a_starved_node_hears_of_late(world, password, expected):
    node_id, admin = world.others(world.leader(0))[0], world.connect(world.leader(0))
    ask(world, admin, "ACL SETUSER default >old")
    world.until(lambda: world.nodes[node_id].authenticator.revision == 1)
    world.stop(node_id)
    ask(world, admin, "ACL SETUSER default resetpass >new")
    start_starved(world, node_id, 5)
    client = world.connect(node_id)
    client.send(f"AUTH {password}")
    world.tick(round(2 / limits.TICK_S))
    world.heal()
    world.until(lambda: client.received != b"")
    assert client.received.startswith(expected)


def make_behind(world: World, node_id: int) -> None:
    """Let a node that is cut off hear of a newer revision."""
    world.isolate(node_id)
    with world.acting(node_id) as node:
        node.authenticator.on_revision(node_id % 3 + 1, node.authenticator.revision + 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    "sent",
    ["FCALL f 0", "ERAFT.ONCE k t fcall f 0", "MULTI | FCALL f 0 | EXEC", "AUTH x p", "ACL USERS"],
)
def test_a_node_that_knows_it_is_behind_uses_no_old_function_or_password(
    world: World, sent: str
) -> None:
    client = world.connect(1)
    client.send(encoded(b"FUNCTION", b"LOAD", LIBRARY % b"old"), "ACL SETUSER x on >p")
    world.until(lambda: client.received.endswith(b"+OK\r\n"))
    make_behind(world, 1)
    assert b"LOADING the users or functions have" in ask(world, client, *sent.split(" | "))[-1]
    assert ask(world, client, "PING") == [b"+PONG"]
    assert world.admin(1, "AUTH", "x", "p").startswith(b"-LOADING")
    assert world.admin(1, "STATUS").startswith(b"-LOADING")
    assert world.nodes[1].authenticator.authenticate(b"x", b"p", ("a:1", "b:1")) is None, (
        "as for HTTP"
    )


@pytest.mark.slow
def test_hearing_of_newer_users_again_does_not_keep_an_old_password_valid(world: World) -> None:
    ask(world, world.connect(1), "ACL SETUSER x on >p")
    node = world.nodes[1]
    late_s = world.now_s + node.turn.hold_s
    while world.now_s <= late_s:
        make_behind(world, 1)
        world.tick()
    assert node.authenticator.authenticate(b"x", b"p", ("a:1", "b:1")) is None


@pytest.mark.slow
@pytest.mark.parametrize("heals", [True, False])
def test_a_new_connection_waits_for_the_newest_default_user(world: World, heals: bool) -> None:
    behind = world.others(world.leader(0))[0]
    make_behind(world, behind)
    assert ask(world, world.connect(world.leader(0)), "ACL SETUSER default >p") == [b"+OK"]
    client = world.connect(behind)
    assert client.ask("GET k", "PING") == b""
    if heals:
        world.heal()
    world.until(lambda: client.received != b"")
    assert client.received.startswith(b"-NOAUTH" if heals else b"-LOADING")
    assert bool(client.closed) != heals


def test_a_revision_that_the_metaserver_does_not_have_is_forgotten(world: World) -> None:
    with world.acting(1) as node:
        node.authenticator.on_revision(2, 99)
    assert ask(world, world.connect(1), "PING") == [b"+PONG"]


@pytest.mark.slow
def test_a_change_without_an_answer_has_an_unknown_outcome(world: World) -> None:
    world.isolate(1)
    client = world.connect(1)
    client.send("ACL SETUSER x on")
    world.until(lambda: client.received != b"")
    assert client.received.startswith(b"-TIMEOUT outcome unknown")
