"""Server commands, word for word against a real redis-server."""

import re
from typing import Any

import pytest

from eraft._impl import resp
from eraft.shardkv.command_table.specs import COMMANDS
from tests.node.commands.conftest import RealRedis
from tests.node.commands.decoding import decoded
from tests.node.commands.local_node import LocalNode
from tests.shardkv.redis_version import flags_as_in_eraft, is_as_in_redis

pytestmark = pytest.mark.slow


SAME = """
PING | PING x | PING a b | ECHO a | ECHO | SELECT 0 | SELECT 00 | SELECT 1 | SELECT a | SELECT -1
SELECT 0 0
SELECT 2147483647 | SELECT 2147483648 | SELECT -2147483648 | SELECT -2147483649
SELECT 9223372036854775808
HELLO 4 | HELLO 1 | HELLO a | HELLO 03 | HELLO 3 AUTH | HELLO 3 AUTH default | HELLO 3 auth a b
HELLO 3 SETNAME | HELLO 3 setname | HELLO 3 SETNAME a BAR | HELLO 3 BAR | HELLO 9 BAR
CLIENT | CLIENT FOO | CLIENT ID 3 | CLIENT SETNAME | CLIENT SETNAME ab | CLIENT GETNAME
CLIENT LIST TYPE replica | CLIENT LIST TYPE foo | CLIENT LIST ID 9999999 | CLIENT LIST ID a
CLIENT LIST ID | CLIENT LIST FOO | CLIENT LIST FOO bar | CLIENT LIST TYPE
CLIENT REPLY foo | CLIENT REPLY ON | CLIENT REPLY
CLIENT KILL | CLIENT KILL 1.1.1.1:3 | CLIENT KILL foo | CLIENT KILL ID 9999999 | CLIENT KILL ID a
CLIENT KILL ID 0 | CLIENT KILL ID -3 | CLIENT KILL TYPE foo | CLIENT KILL TYPE slave
CLIENT KILL TYPE replica ID 3 | CLIENT KILL ADDR 1.1.1.1:2 | CLIENT KILL LADDR 1.1.1.1:2
CLIENT KILL USER foo | CLIENT KILL SKIPME maybe | CLIENT KILL SKIPME | CLIENT KILL ID 3 FOO
CLIENT PAUSE | CLIENT PAUSE x | CLIENT PAUSE -1 | CLIENT PAUSE 1.5 | CLIENT PAUSE 0 FOO
CLIENT PAUSE x FOO | CLIENT PAUSE 0 WRITE x | CLIENT PAUSE 0 | CLIENT PAUSE 0 write
CLIENT UNPAUSE | CLIENT UNPAUSE x | CLIENT UNBLOCK | CLIENT UNBLOCK x | CLIENT UNBLOCK 9999999
CLIENT UNBLOCK 9999999 error | CLIENT UNBLOCK x FOO | CLIENT UNBLOCK 9999999 TIMEOUT x
CLIENT NO-EVICT | CLIENT NO-EVICT x | CLIENT NO-EVICT on | CLIENT NO-EVICT OFF
CLIENT GETREDIR | CLIENT GETREDIR x | CLIENT TRACKINGINFO | CLIENT TRACKINGINFO x
CLIENT KILL ID 3 FOO bar | CLIENT KILL FOO bar | CLIENT KILL TYPE pubsub SKIPME no
COMMAND COUNT 3 | COMMAND FOO | COMMAND INFO nosuch get|foo | COMMAND LIST FILTERBY MODULE x
COMMAND LIST FILTERBY ACLCAT nosuch | COMMAND LIST FILTERBY FOO x | COMMAND LIST FOO
COMMAND LIST FILTERBY PATTERN client|l* | COMMAND LIST FILTERBY PATTERN nosuch*
COMMAND DOCS nosuch | COMMAND GETKEYS get a | COMMAND GETKEYS mset a 1 b 2
COMMAND GETKEYS mset a 1 b | COMMAND GETKEYS ping a | COMMAND GETKEYS get
COMMAND GETKEYS nosuch a | COMMAND GETKEYS get a b | COMMAND GETKEYS client id
COMMAND GETKEYS client foo | COMMAND GETKEYSANDFLAGS nosuch a | COMMAND GETKEYS exists a b c
COMMAND GETKEYSANDFLAGS set a b | COMMAND GETKEYSANDFLAGS set a get | COMMAND GETKEYSANDFLAGS get a
COMMAND GETKEYSANDFLAGS copy a b | COMMAND GETKEYSANDFLAGS bitop and a b c
COMMAND GETKEYSANDFLAGS bitfield a get u8 0 | COMMAND GETKEYSANDFLAGS bitfield a incrby u8 0 1
COMMAND GETKEYS object freq a | COMMAND GETKEYSANDFLAGS set a b ex 5 Get
COMMAND GETKEYSANDFLAGS mset a 1 b 2 | COMMAND GETKEYS fcall f 1 x y | COMMAND GETKEYS eval x 0 a
COMMAND GETKEYSANDFLAGS evalsha_ro x 2 a b c | COMMAND GETKEYS eval x 2 a | COMMAND GETKEYS eval x
COMMAND GETKEYS eval x a b | COMMAND GETKEYSANDFLAGS fcall x -1 a
COMMAND GETKEYSANDFLAGS lmpop 2 a b left | COMMAND GETKEYS lmpop 3 a left
COMMAND GETKEYS sintercard 0 a | COMMAND GETKEYSANDFLAGS zunionstore a 2 b c weights 1 2
COMMAND GETKEYSANDFLAGS sort a limit 0 1 store b | COMMAND GETKEYS xgroup create a g $
COMMAND GETKEYSANDFLAGS xreadgroup group streams c count 1 streams a b > >
COMMAND GETKEYS xread streams a b 0 0 | COMMAND GETKEYSANDFLAGS lmove a b left left
FUNCTION | FUNCTION FLUSH | FUNCTION FLUSH sync | FUNCTION FLUSH ASYNC | FUNCTION FLUSH x
FUNCTION FLUSH sync x | FUNCTION FOO
SCRIPT | SCRIPT FLUSH | SCRIPT FLUSH sync | SCRIPT FLUSH ASYNC | SCRIPT FLUSH x
SCRIPT FLUSH sync x | SCRIPT FOO
CONFIG | CONFIG GET | CONFIG GET save | CONFIG GET nosuch | CONFIG GET SAVE sa?e
CONFIG GET maxmemory | CONFIG SET maxmemory 0 | CONFIG SET nosuch 3 | CONFIG SET maxmemory
CONFIG SET maxmemory 0 maxmemory 0 | CONFIG SET a b c | CONFIG RESETSTAT | CONFIG FOO
CONFIG SET timeout 70 slowlog-max-len 9 | CONFIG GET timeout | CONFIG GET slowlog-max-len
CONFIG SET timeout x | CONFIG GET loglevel | CONFIG SET loglevel x
CONFIG SET client-output-buffer-limit x
CONFIG SET TIMEOUT 0 nosuch 1 | CONFIG SET nosuch 1 timeout x | CONFIG SET timeout -1
CONFIG SET timeout 1 latency-tracking x | CONFIG SET timeout 070 | CONFIG SET timeout 2147483648
CONFIG GET timeout | CONFIG SET timeout 0 | CONFIG SET slowlog-log-slower-than -2
CONFIG SET slowlog-log-slower-than 100000 slowlog-max-len 128 | CONFIG SET maxclients 0
CONFIG SET hash-max-ziplist-entries 7 | CONFIG GET hash-max-ziplist-entries
CONFIG SET hash-max-listpack-value 1KB | CONFIG GET hash-max-listpack-value
CONFIG SET hash-max-listpack-value 1x | CONFIG SET list-max-listpack-size -5
CONFIG SET latency-tracking NO | CONFIG GET latency-tracking | CONFIG SET repl-diskless-load x
CONFIG SET repl-diskless-load Swapdb | CONFIG GET repl-diskless-load | CONFIG SET appendonly x
CONFIG SET maxmemory 1x | CONFIG SET maxmemory 0mb | CONFIG REWRITE | CONFIG REWRITE x
SLOWLOG | SLOWLOG FOO | SLOWLOG LEN x | SLOWLOG GET x | SLOWLOG GET -2 | SLOWLOG GET 1 2
SLOWLOG RESET | SLOWLOG GET | SLOWLOG LEN | MEMORY | MEMORY FOO
LATENCY | LATENCY FOO | LATENCY HISTOGRAM nosuch | LATENCY LATEST | LATENCY HISTORY x
LATENCY HISTORY | LATENCY RESET | LATENCY RESET a b | MODULE | MODULE FOO | MODULE LIST
CONFIG GET slowlog-max-len | CONFIG GET latency-monitor-threshold | CONFIG GET notify-keyspace-*
CONFIG SET notify-keyspace-events EnxK$gg | CONFIG GET notify-keyspace-events
CONFIG SET notify-keyspace-events Kdtexzhsl$g | CONFIG GET notify-keyspace-events
CONFIG SET notify-keyspace-events Ea | CONFIG GET notify-keyspace-events
READONLY | READWRITE | ASKING | READONLY x | ASKING x | TIME x
CLUSTER | CLUSTER FOO | CLUSTER KEYSLOT foo | CLUSTER KEYSLOT | CLUSTER KEYSLOT {a}b
CLUSTER REPLICAS foo | CLUSTER SLAVES foo | CLUSTER SLOTS x | CLUSTER SHARDS x
AUTH | AUTH a | AUTH a b | AUTH default x | AUTH default x y | ACL | ACL FOO | ACL WHOAMI
ACL CAT nosuch | ACL CAT | ACL CAT a b | ACL GENPASS 0 | ACL GENPASS a
ACL GENPASS 4097 | ACL GENPASS 5 6 | ACL SETUSER a ok | ACL SETUSER a +nosuch
ACL SETUSER a -@nosuch | ACL SETUSER a +config|nosuch | ACL SETUSER a !1234
ACL SETUSER a #12 | ACL SETUSER a %X~a
ACL SETUSER a allkeys ~a | ACL SETUSER a allchannels &b | ACL GETUSER nosuch
ACL SETUSER a on >pw ~a* %R~b* %RW~c* %W~d +@read -get nopass resetpass | ACL GETUSER a
ACL SETUSER b off >x >y >x !2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881
ACL GETUSER b | ACL LIST | ACL USERS | ACL DELUSER default | ACL DRYRUN nosuch get a
ACL DRYRUN a nosuch | ACL DRYRUN a get a | ACL DRYRUN a set a b | ACL DRYRUN a mget a b
ACL DRYRUN a mget a d | ACL DRYRUN a mget a | ACL SETUSER c +config|get | ACL GETUSER c
ACL SETUSER a +@write | ACL DRYRUN a copy b d | ACL DRYRUN a copy d b | ACL DRYRUN a rename b d
ACL DRYRUN a rename a d | ACL DRYRUN a bitop not d b | ACL DRYRUN a bitop not b d
ACL DRYRUN a bitop not d b d | ACL DRYRUN a bitfield b get u8 0 | ACL DRYRUN a bitfield b set u8 0 1
ACL DRYRUN a set d x | ACL DRYRUN a set d x get | ACL DRYRUN a object encoding d
ACL DRYRUN c config get x | ACL DRYRUN c config set x 1 | ACL DELUSER a b c
ACL LOG 0 | ACL LOG x | ACL LOG RESET | ACL LOG | ACL GETUSER default
INFO cluster | INFO nosuch | RESET | RESET x
"""


@pytest.mark.ci
@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_are_those_of_redis(redis: RealRedis, protocol: int) -> None:
    node = LocalNode()
    session = node.connect()
    differing = []
    hello = f"HELLO {protocol}"
    redis.ask(hello.encode().split())
    node.execute(session, hello)
    for line in SAME.strip().replace(" | ", "\n").splitlines():
        args = line.encode().split()
        theirs = redis.ask(args)
        ours = resp.encode([node.execute(session, args)], 0, 1, session.protocol)
        if ours not in (theirs, as_arrays(theirs)):
            differing.append((line, theirs, ours))
        if line == "RESET":
            redis.ask(hello.encode().split())
            node.execute(session, hello)
    redis.ask([b"CONFIG", b"SET", b"notify-keyspace-events", b""])
    assert differing == []


def as_arrays(reply: bytes) -> bytes:
    """Return the reply with arrays for RESP3's sets, which most of eraft's server commands lack."""
    return re.sub(rb"^~(?=\d+\r)", b"*", reply, flags=re.MULTILINE)


def comparable(entry: list[Any]) -> list[Any]:
    """Return a command's entry with its sets in order, without notes and subcommands."""
    key_specs = []
    for flat in entry[8]:
        fields = dict(zip(flat[::2], flat[1::2], strict=True))
        fields.pop(b"notes", None)
        key_specs.append({**fields, b"flags": sorted(fields[b"flags"])})
    flags = sorted(flags_as_in_eraft(entry[2]))
    return [*entry[:2], flags, *entry[3:6], *map(sorted, entry[6:8]), key_specs]


def test_commands_are_described_as_by_redis(redis: RealRedis) -> None:
    specs = [spec for one in COMMANDS.values() for spec in (one, *one.subcommands)]
    node = LocalNode()
    session = node.connect()
    for spec in filter(is_as_in_redis, specs):
        ask = [b"COMMAND", b"INFO", spec.name]
        ours = resp.encode([node.execute(session, ask)], 0, 1, 2)
        assert comparable(decoded(ours)[0]) == comparable(decoded(redis.ask(ask))[0])


@pytest.mark.ci
def test_clients_are_described_with_the_fields_of_redis(redis: RealRedis) -> None:
    def fields(reply: bytes) -> list[bytes]:
        return [field.partition(b"=")[0] for field in reply.split(b"\r\n")[1].split()]

    node = LocalNode()
    theirs = fields(redis.ask([b"CLIENT", b"INFO"]))
    ours = fields(resp.encode([node.execute(node.connect(), "CLIENT INFO")], 0, 1, 2))
    assert ours == [*theirs, b"lib-name", b"lib-ver"]
