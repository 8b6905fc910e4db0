"""Scripts that skip the dispatch of commands are answered like those that pass it."""

import hashlib
from functools import partial
from random import Random

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.databases import MODES
from eraft.node.clients import shortcuts
from eraft.shardkv.command_table.specs import COMMANDS, Kind
from eraft.types import PROTOCOL
from tests.node.clients.shortcut_probe import takes_shortcut
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened

WRITE = b"redis.call('set', KEYS[1] .. 'x', 1) return redis.call('incr', KEYS[1])"
READ = b"return redis.call('get', KEYS[1])"
LIBRARY = b"#!lua name=l\nredis.register_function('f', function(KEYS) %b end)" % WRITE
SCRIPTS = (WRITE, READ, b"f", *(hashlib.sha1(it).hexdigest().encode() for it in (WRITE, READ)))
KEYS = (
    *[(b"1", b"{a}")] * 6,
    *((), (b"0",), (b"0", b"{a}"), (b"1",), (b"x", b"{a}"), (b"2", b"{a}"), (b"1", b"{b}")),
    *((b"1", b"{c}"), (b"1", b""), (b"2", b"{a}", b"x{a}")),
    *((b"2", b"{a}", b"{a}1"), (b"2", b"{a}", b"{b}"), (b"1", bytes(limits.KEY_SIZE_BYTES + 1))),
)
USERS = {
    "all": "+@all ~*",
    "some-keys": "+@all ~{a}*",
    "pattern": "+@all ~{[ab]}*",
    "reader": "+@all %R~*",
    "writer": "+@all %W~*",
    "no-keys": "+@all",
    "functions": "+@all -eval -evalsha ~*",
    "some-functions": "+@all -eval -evalsha ~{a}*",
}
OTHERS = (
    *("MULTI", "EXEC", "EXEC", "DISCARD", "WATCH {a}", "GET {a}", "INCR {a}", "SCRIPT FLUSH"),
    *("CLIENT REPLY SKIP", "CLIENT PAUSE 20 WRITE", "CLIENT PAUSE 20 ALL"),
    *(f"AUTH {user} p" for user in ("all", "all", *USERS)),
)


def commands(random: Random) -> list[str | bytes]:
    names = sorted(name for name, spec in COMMANDS.items() if spec.kind is Kind.SCRIPT)
    names += [name.lower() for name in names]
    return [
        random.choice(OTHERS)
        if random.random() < 0.25
        else encoded(random.choice(names), random.choice(SCRIPTS), *random.choice(KEYS))
        for _ in range(8)
    ]


def conversation(mode: str, fast: bool) -> list[bytes]:
    """Return the replies to pipelines that are the same each time, and the node's statistics."""
    world, random = opened(2, mode=mode), Random(1)
    client = world.connect(world.leader(world.table.owners()[hashing.bucket_of(b"a")]))
    client.ask(
        *(f"ACL SETUSER {user} on >p {rules}" for user, rules in USERS.items()),
        encoded(b"FUNCTION", b"LOAD", LIBRARY),
    )
    replies = []
    for _ in range(60):
        replies.append(client.ask(*commands(random)))
        world.until(lambda: client.client.idle)  # after a pause
        replies.append(client.client.session.last_command)
    client.ask("PING", "DISCARD", "AUTH all p", "INFO commandstats errorstats")
    assert (b"EVALSHA" in client.client.parser.calls) == fast
    return [*replies, client.received]


@pytest.mark.ci
@pytest.mark.parametrize("mode", MODES)
def test_the_fast_path_answers_like_the_dispatch(
    mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    fast = conversation(mode, fast=True)
    assert all(it in fast[-1] for it in (b":5\r\n", b"-NOSCRIPT", b"-NOPERM"))
    assert (b"-MOVED" in fast[-1]) == (mode == "cluster")
    monkeypatch.setattr(shortcuts, "SHORTCUTS", {})
    assert conversation(mode, fast=False) == fast


def test_only_a_known_script_with_keys_takes_the_fast_path(client: Conversation) -> None:
    """Any other one is compiled or run at once, so it may have to wait for a turn."""
    args = [b"EVAL", READ, b"1", b"k"]
    assert not takes_shortcut(client, args)
    client.ask(encoded(*args))
    assert takes_shortcut(client, args)
    assert not takes_shortcut(client, [b"EVAL", READ, b"0", b"k"])
    client.client.service.authenticator.behind = True
    assert not takes_shortcut(client, args)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "ready"),
    [
        ("~k*", [b"EVALSHA", b"EVALSHA_RO"]),
        ("~?", [b"EVALSHA", b"EVALSHA_RO"]),
        ("%R~*", [b"EVALSHA_RO"]),
        ("~k* -evalsha", [b"EVALSHA_RO"]),
        ("%W~*", []),
        ("~other*", []),
        ("", []),
    ],
)
def test_a_user_with_key_patterns_takes_the_fast_path_with_one_allowed_key(
    client: Conversation, rules: str, ready: list[bytes]
) -> None:
    client.ask(f"ACL SETUSER user on >p +@all {rules}", "AUTH user p")
    takes = partial(takes_shortcut, client)
    assert [it for it in (b"EVALSHA", b"EVALSHA_RO") if takes([it, b"0", b"1", b"k"])] == ready
    assert not takes([b"EVALSHA_RO", b"0", b"2", b"k", b"{k}x"])


def test_a_script_is_refused_before_the_cluster_uses_its_protocol(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(COMMANDS[b"EVALSHA"], "protocol", PROTOCOL + 1)
    assert b"`eraft upgrade finish`" in client.ask("EVALSHA 0 1 k")


def test_the_only_key_of_a_script_has_a_limit(client: Conversation) -> None:
    key = bytes(limits.KEY_SIZE_BYTES)
    assert client.ask(encoded(b"EVAL", b"return 1", b"1", key)) == b":1\r\n"
    assert b"key exceeds" in client.ask(encoded(b"EVAL", b"return 1", b"1", key + b"x"))
