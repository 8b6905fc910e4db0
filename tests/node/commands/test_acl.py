"""Users and their permissions, compared with a real redis-server where it has a say."""

import re
from dataclasses import replace

import pytest

from eraft._impl import resp
from eraft.metaserver import operations
from eraft.metaserver.users import User
from eraft.shardkv.command_table.grammar import Syntax
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandSpec
from eraft.shardkv.permissions import Permissions
from tests.node.commands.conftest import RealRedis
from tests.node.commands.local_node import LocalNode

pytestmark = pytest.mark.slow


RULES = [
    "",
    "+@all ~*",
    "+@all %R~a*",
    "+@all %W~a* ~b",
    "+@read +@write -@dangerous ~*",
    "+@all -@admin -config +config|get ~a*",
    "+set +get -set +@fast ~a?c ~[ab]",
    "allcommands -@slow nocommands +client +client|kill -client|list +command|info",
    "+@all -@all +@connection -auth -ping",
    "+@all %R~a %W~a %W~b %R~a*",
    "+@all %R~* %W~*",
    "+@all ~* -debug -shutdown -config|rewrite +debug|sleep -hset",
    "+select|A +echo|b +get|abc ~a",
    "+select|a +echo|a +get|a -@connection ~*",
]


def calls(spec: CommandSpec) -> list[list[bytes]]:
    """Return calls of a command with the right number of arguments, on different keys."""
    names = spec.name.split(b"|")
    count = abs(spec.arity) - len(names) + (spec.name == b"PFMERGE")  # 7.0 misses its only key
    found = [[*names, *[key] * count] for key in (b"a", b"b", b"abc")]
    return [*found, [b"set", b"a", b"x", b"get"]] if spec.name == b"SET" else found


@pytest.mark.parametrize("rules", RULES)
def test_users_may_do_what_they_may_in_redis(redis: RealRedis, rules: str) -> None:
    node = LocalNode()
    session = node.connect()
    compared = 0
    differing = []
    for ask in (
        b"ACL SETUSER x reset".split(),
        [b"ACL", b"SETUSER", b"x", *rules.encode().split()],
    ):
        assert redis.ask(ask) == b"+OK\r\n"
        assert node.execute(session, ask) == b"OK"
    for spec in ALL_COMMANDS.values():
        for call in calls(spec):
            ask = [b"ACL", b"DRYRUN", b"x", *call]
            theirs = redis.ask(ask)
            if theirs.startswith(b"-ERR Command"):
                continue  # a later version of Redis has it
            ours = resp.encode([node.execute(session, ask)], 0, 1, 2)
            compared += 1
            if ours != theirs:
                differing.append((call, theirs, ours))
    assert differing == []
    assert compared > 200


def ask_both(redis: RealRedis, node: LocalNode, line: bytes) -> tuple[bytes, bytes]:
    """Return the encoded replies of the node and of Redis."""
    ours = node.execute(node.connect(), line.split())
    return resp.encode([ours], 0, 1, 2), redis.ask(line.split())


@pytest.mark.system
def test_rules_may_name_what_they_may_in_redis(redis: RealRedis) -> None:
    node = LocalNode()
    listed = redis.ask([b"COMMAND", b"LIST"]) + redis.ask([b"ACL", b"CAT"]).replace(b"\n", b"\n@")
    names = re.findall(rb"^@?[a-z]\S*", listed, re.MULTILINE)
    assert len(names) > 380
    odd = b"nosuch @nosuch @ |get config|nosuch object|nosuch xinfo|nosuch nosuch|a debug|sleep"
    for name in (*names, *odd.split(), b"select|0", b"DEBUG"):
        for sign in (b"+", b"-"):
            ours, theirs = ask_both(redis, node, b"ACL SETUSER x reset " + sign + name)
            assert ours == theirs
    for rule in (b"+get|", b"+config|get|x", b"+get|a|b"):
        ours, theirs = ask_both(redis, node, b"ACL SETUSER x " + rule)
        assert ours[:1] == theirs[:1] == b"-"


@pytest.mark.parametrize("form", [b"%b", b"y|~%b", b"y|%%R~%b", b"y|&%b", b"y|>%b"])
def test_names_and_patterns_take_the_bytes_that_they_take_in_redis(
    redis: RealRedis, form: bytes
) -> None:
    node = LocalNode()
    for byte in range(256):
        name, *rules = form.split(b"|")
        word = b"a%cb" % byte
        words = [name, b"reset", rules[0] % word] if rules else [word]
        for ask in ([b"ACL", b"SETUSER", *words], [b"ACL", b"DELUSER", words[0]]):
            ours = resp.encode([node.execute(node.connect(), ask)], 0, 1, 2)
            # An error of eraft shows a control character as a space.
            assert ours.split() == redis.ask(ask).split()


@pytest.mark.parametrize("rules", [b"allkeys ~a", b"~* %R~a", b"allchannels &a", b"&* &a"])
def test_no_pattern_follows_that_for_everything(redis: RealRedis, rules: bytes) -> None:
    ours, theirs = ask_both(redis, LocalNode(), b"ACL SETUSER x reset " + rules)
    assert ours == theirs
    assert ours.startswith(b"-ERR")


def test_users_of_newer_servers_are_carried_over() -> None:
    """The rules have the form of ACL LIST in Valkey 9.1.0 and Redis 8.8.0."""
    node = LocalNode()
    session = node.connect()
    commands = b"+@all -@array -hexpire -commandlog|reset -client|no-touch"
    rules = (b"on sanitize-payload ~* resetchannels alldbs " + commands).split()
    assert node.execute(session, [b"ACL", b"SETUSER", b"x", *rules]) == b"OK"
    assert node.execute(session, b"ACL GETUSER x".split())[b"commands"] == commands
    assert "alldbs" not in operations.parse([b"SETUSER", b"x", *rules]).rules


def test_a_rule_counts_once_its_command_exists(monkeypatch: pytest.MonkeyPatch) -> None:
    debug = replace(ALL_COMMANDS[b"ECHO"], syntax=Syntax("DEBUG subcommand", {}))
    monkeypatch.setitem(ALL_COMMANDS, b"DEBUG", debug)
    for rules, allowed in (("+@all -debug", False), ("+debug", True), ("+debug|sleep", True)):
        permissions = Permissions(User().changed(rules.split()))
        assert (permissions.authorize(debug, [b"DEBUG", b"SLEEP"]) is None) == allowed


@pytest.mark.parametrize(
    "rules",
    [b"%R~k %W~k", b"%R~a ~b %W~c %W~a %R~b", b"~k %R~k", b"%R~* %W~* ~x", b"%R~a~b %W~a"],
)
def test_key_rules_read_back_as_in_redis(redis: RealRedis, rules: bytes) -> None:
    node = LocalNode()
    ask_both(redis, node, b"ACL SETUSER x reset " + rules)
    for line, keys in (
        (b"ACL GETUSER x", rb"keys\r\n.*\n(.*)"),
        (b"ACL LIST", rb"user x .*?([%~].*) "),
    ):
        ours, theirs = (re.search(keys, reply)[1] for reply in ask_both(redis, node, line))
        assert ours == theirs
