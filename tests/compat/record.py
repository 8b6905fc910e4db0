"""Entries of the log with the digests that this tree computes: see README.md.

Usage: python -m tests.compat.record COMMIT

Run in the tree of a release, that writes all groups to releases/COMMIT.jsonl.
"""

import random
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from importlib import import_module
from itertools import chain, product
from pathlib import Path

from eraft import limits
from eraft._impl import bulk_ops, reply_codec, resp
from eraft.metaserver.cluster_settings import Redeliver
from eraft.metaserver.libraries import FunctionRecord, LibraryRecord
from eraft.metaserver.meta_state_machine import MetaStateMachine
from eraft.metaserver.operation_kinds import Operation
from eraft.metaserver.operations import (
    SETTERS,
    Cancel,
    Cancelled,
    DeleteLibrary,
    DeleteUsers,
    Done,
    Drain,
    Emptied,
    Forget,
    Hold,
    Join,
    Leave,
    LoadLibraries,
    Mode,
    Move,
    Open,
    Pause,
    Plan,
    Rate,
    Rebalance,
    Recover,
    Register,
    Replenish,
    Replicas,
    Reserve,
    Resume,
    Settle,
    SetUser,
    Undrain,
    Upgrade,
    Weight,
    encode,
)
from eraft.metaserver.table import ConfigTable
from eraft.shardkv import idempotency, transactions
from eraft.shardkv.rdb import dump_format
from eraft.types import PROTOCOL, NodeAddress
from tests.compat import entries
from tests.compat.entries import RELEASES, Entry
from tests.compat.recorded import Recorded, admitted, once, script, transaction
from tests.metaserver.conftest import BOOTSTRAP_TABLE, new_rows
from tests.shardkv.group import START_MS
from tests.shardkv.mover import Mover
from tests.shardkv.random_commands import ROWS
from tests.shardkv.random_commands import entry as random_entry

NEXT = RELEASES / "next.jsonl"
FAR = START_MS + 10**9
CLIENTS = f"""
SET k v | SET k w | SET k w NX | SET k x XX | SET k y GET | SET new z NX | SET gone v XX
SET t 1 EX 100 | SET t 2 | SET t 3 PX 5000 | SET t 4 KEEPTTL | SET t 5 EXAT {FAR // 1000}
SET t 6 PXAT {FAR} | SET t 7 PXAT {FAR} | SET t 8 PXAT 5 | SET t 9 EX 1 NX GET
SETEX s 10 a | SETEX s 10 b | PSETEX s 10001 c | PSETEX s 77 d | SETNX s e | SETNX u f
GETSET u g | GETSET s h | GETSET none i | GETDEL none | GETDEL none
SET g v PX 300 | GETEX g | GETEX g PERSIST | GETEX g EX 9 | GETEX g PXAT {FAR} | GETEX g PXAT 5
APPEND a x | APPEND a yz | SETEX a2 60 m | APPEND a2 n | SETRANGE a 6 end | SETRANGE a 1 -
SETRANGE a2 70000 far | SETRANGE none2 3 x | SETRANGE none3 0 '' | SETRANGE a2 2 ab
INCR n | INCR n | DECR n | INCRBY n 1000000000000 | DECRBY n 7 | INCR a | SETEX n2 60 8 | INCR n2
SET n3 9223372036854775807 | INCR n3 | INCRBYFLOAT f 0.1 | INCRBYFLOAT f 3.0e3
INCRBYFLOAT n2 -1.25 | INCRBYFLOAT f 1e-10 | INCRBYFLOAT none4 2
MSET {{m}}1 a {{m}}2 b {{m}}1 c | MSETNX {{m}}2 d {{m}}3 e | MSETNX {{m}}4 d {{m}}5 e | MSET t x
DEL {{m}}1 {{m}}9 {{m}}2 {{m}}1 | UNLINK {{m}}4 | DEL s | UNLINK t
SET e v | EXPIRE e 100 | EXPIRE e 50 GT | EXPIRE e 50 LT | EXPIRE e 70 NX | EXPIRE e 70 XX
PEXPIRE e 70000 | PEXPIRE e 123 | EXPIREAT e {FAR // 1000} | PEXPIREAT e {FAR} | PERSIST e
PERSIST e | EXPIRE e 0 | EXPIRE e 5 | SETEX e 3 v | PEXPIREAT e 5 | PERSIST none
SET '' v | SETEX '' 7 w | SETEX short 1 a | SETEX short2 2 b | SETEX short3 1 c | SETNX short d
SETBIT b 7 1 | SETBIT b 7 0 | SETBIT b 100000 1 | SETEX {{b}}2 60 xy | SETBIT {{b}}2 1 0
BITOP AND {{b}}3 b {{b}}2 | BITOP OR {{b}}3 b {{b}}2 | BITOP XOR {{b}}2 b {{b}}2 | BITOP NOT b b
BITOP AND b {{b}}none | BITFIELD b SET u9 3 300 INCRBY i7 #3 50 GET u8 0
BITFIELD b OVERFLOW SAT INCRBY u8 0 -999 OVERFLOW FAIL INCRBY i16 90 70000
SETEX r 60 v | COPY r {{r}}2 | COPY r {{r}}2 | SET r w | COPY r {{r}}2 REPLACE | RENAME r r
SETEX r 9 x | RENAME r {{r}}3 | RENAMENX {{r}}3 {{r}}2 | RENAMENX {{r}}3 r | RENAME {{r}}9 r
"""
"""Each line is an entry."""
DUMPED = (b"\0\5hello", b"\0\xc1\x39\x30", b"\0\xc3\x09\x32\x01aa\xe0\x25\0\x01aa", b"\0\5cut")
"""Payloads without their footers: a text, an integer, a compressed text, and a truncated one."""
REPLIES = (7, None, resp.NO_ARRAY, b"text", resp.OK, resp.ReplyError(b"OWN error"), 1.5, True)
"""Replies of scripts."""


def requests() -> Iterator[Operation]:
    """Requests to the metaserver, some of which it refuses."""
    yield from map(node, (1, 2, 3, 2))
    yield from (Open(), Join(1, (1, 2, 3)), Join(2, (3, 2, 1), 2), Join(2, (1,)), Join(3, (4,)))
    yield from (Open(), Open(), node(4), node(4, "another"), Join(3, (4,)), Forget(4), Forget(9))
    yield from (Replicas(1, (4,), (1,)), Replicas(1, (), (2,)), Settle(1, (11,), (4,)))
    yield from (Replicas(0, (4,), ()), Settle(0, (12,), ()), Settle(0, (12,), ()))
    yield from (node(2, port=port) for port in range(7100, 7160))  # beyond a full copy of the table
    yield from (node(5), Join(4, (5,)), Replicas(4, (1,), (5,)), Settle(4, (14,), (13,)))
    yield from (Forget(5), node(5), Replicas(7, (4,), ()))


def later_requests(table: Callable[[], ConfigTable]) -> Iterator[Operation]:
    """Requests that the first release did not know."""
    yield from (Pause(), Resume(), Move(2, ((0, 99), (300, 310))), Plan(0, 99, 1, 2))
    yield from (Plan(300, 310, 1, 2), Done(table().moves[0].epoch), Cancel(((300, 310),)))
    yield from (Cancelled(table().moves[0].epoch), Weight(2, 5), Rebalance(), Rate(1000), Hold(60))
    yield from (Hold(0), Rebalance("bytes", (5, 0, 1, 7)), Cancel(((0, 16383),)), Leave(4))
    yield from (Emptied(4), Emptied(1), Upgrade(1), Upgrade(9), Recover(2, 1, 9), Recover(8, 1))
    yield from (Settle(2, (15,), (7, 8, 9)), SetUser("bob", ("on", "#" + "a" * 64, "~k*", "+get")))
    yield from (SetUser("bob", ("bad",)), Reserve("bob"), Reserve("eve"), DeleteUsers(("bob",)))
    yield DeleteUsers(("default",))
    tls = NodeAddress(6, "s6", "", "h:1", "h:2", "h:3", "h:4", "m1", "z1", True, 1)
    yield from (Register(tls), Join(5, (6,)), Replicas(5, (1, 2), ()))


def accounts() -> Iterator[Operation]:
    """Changes of users and of libraries of functions."""
    yield SetUser("ann", ("on", "%R~k", "%W~k", "%r~in:*", "%W~out:*", "%WR~both", "~both", "&c"))
    yield SetUser("ann", ("~k", "+@all", "-@scripting", "+function|list", "-debug", "+function"))
    yield from (SetUser("eve", ("%R~*", "%W~*", "~more")), SetUser("eve", ("%RW~*", "%R~k")))
    one, two = library("one", "f", "g"), library("two", "h")
    yield from (LoadLibraries((one,)), LoadLibraries((one,)), LoadLibraries((library("one", "x"),)))
    yield from (LoadLibraries((two, library("three", "F"))), LoadLibraries((two,)))
    yield from (LoadLibraries((library("one", "x"),), replaces=True), SetUser("ann", ("off",)))
    yield from (DeleteLibrary("two"), DeleteLibrary("two"), DeleteLibrary("none"))
    yield from (LoadLibraries((two,), alone=True), LoadLibraries((), alone=True))


def upgrade(table: Callable[[], ConfigTable]) -> Iterator[Operation]:
    """An upgrade to the newest protocol, which is refused until the last node knows it."""
    for address in table().nodes.values():
        yield from (Upgrade(PROTOCOL), Register(replace(address, protocol=PROTOCOL)))
    yield from (Upgrade(PROTOCOL), Upgrade(1))


def library(name: str, *functions: str) -> LibraryRecord:
    first, *others = functions
    records = (FunctionRecord(first, "\xe4", ("no-writes",)), *map(FunctionRecord, others))
    return LibraryRecord(name, f"#!lua name={name}\n-- \0\xff {functions}", records)


def node(node_id: int, store_id: str = "", port: int = 7000) -> Register:
    addresses = (f"10.0.0.{node_id}:{number}" for number in range(port, port + 3))
    return Register(NodeAddress(node_id, store_id or f"s{node_id}", *addresses))


def cluster_mode(table: Callable[[], ConfigTable]) -> Iterator[Operation]:
    return chain(requests(), later_requests(table), upgrade(table), accounts())


def standalone_mode(table: Callable[[], ConfigTable]) -> Iterator[Operation]:
    yield from (*map(node, (1, 2, 3)), Mode("standalone"))
    yield from upgrade(table)
    yield from (Mode("standalone"), Join(1, (1, 2, 3)), Join(2, (3, 2, 1)), Open(), Mode("cluster"))
    assert table().mode == "standalone"
    notify = SETTERS[b"notify-keyspace-events"]
    yield from (notify("AKE"), Join(3, (1,)), Rebalance(), Leave(1), notify(""))
    yield from map(SETTERS[b"redeliver"], Redeliver)
    yield from map(SETTERS[b"lease-reads"], (True, False))
    yield from map(SETTERS[b"watched-queues"], ("0:nightly=7200 3:a%20b=off", ""))
    yield from map(SETTERS[b"leader-zones"], ("east west", ""))
    yield from map(SETTERS[b"sentinel-names"], ("jobs cache", ""))
    yield from map(SETTERS[b"sentinel-login"], (False, True))
    yield from map(SETTERS[b"cache-databases"], ("1=2gb 3=64mb", ""))


def drains(table: Callable[[], ConfigTable]) -> Iterator[Operation]:
    """A group shrinks for a drain, and gets its replica back."""
    for node_id in (1, 2, 3, 4, 5):
        yield Register(replace(node(node_id).address, machine=f"m{node_id}", protocol=PROTOCOL))
    yield from (Join(1, (1, 2, 3)), Open(), Drain("m3"), Drain("m9"), Drain("m5"))
    yield from (Replicas(1, (), (3,)), Replenish(1, (4,)), Settle(1, (), (6,)))
    yield from (Replenish(1, (3,)), Replenish(1, (4,)), Undrain("m3"), Forget(5))


def metaservers() -> list[Entry]:
    return [
        *metaserver("metaserver", cluster_mode),
        *metaserver("standalone metaserver", standalone_mode),
        *metaserver("drained metaserver", drains),
    ]


def metaserver(name: str, operations: Callable[..., Iterator[Operation]]) -> list[Entry]:
    """One request after the other, some of them twice."""
    machine, rows = MetaStateMachine(BOOTSTRAP_TABLE), new_rows()
    entries: list[Entry] = []
    for operation in operations(partial(machine.table, rows)):
        payload = encode(f"id-{len(entries)}", operation, START_MS + len(entries))
        for _ in range(2 if len(entries) % 7 == 0 else 1):
            machine.apply(rows, len(entries) + 1, 1, payload, None)
            entries.append(Entry(name, 0, [[payload]], rows.digest))
    return entries


def commands() -> list[Entry]:
    group = Recorded("commands")
    for line in CLIENTS.strip().splitlines():
        group.clients(line)
        group.wall_ms += 100
    group.expire()
    group.entry([b"_TICK"])
    rng = random.Random(1)
    for _ in range(80):
        group.entry(*random_entry(rng))
        group.expire()
    group.entry([b"FLUSHALL"])
    group.clients("SET k v")
    return group.entries


def dumps() -> list[Entry]:
    """RESTORE, also with the RDB versions of newer servers in the footer, and a wrong checksum."""
    group = Recorded("dumps")
    for body, version in product(DUMPED, (6, 10, 11, 80)):
        data = body + version.to_bytes(2, "little")
        payload = data + bulk_ops.crc64(data).to_bytes(8, "little")
        group.entry([b"RESTORE", b"%d" % group.index, b"0", payload])
    payload = dump_format.dump(b"v")
    for options in ("0", "0", "900 REPLACE", f"{FAR} ABSTTL REPLACE", "5 REPLACE ABSTTL", "-1"):
        ttl, *rest = options.encode().split()
        group.entry([b"RESTORE", b"k", ttl, payload, *rest])
    group.entry([b"RESTORE", b"k", b"0", payload[:-1] + b"?"])
    group.entry([b"RESTORE", b"k", b"70", payload, b"IDLETIME", b"5"])
    for row in ROWS:
        group.entry([b"ERAFT.RESTORE", b"row", row])
    group.expire()
    return group.entries


def watches() -> list[Entry]:
    """Transactions, and what can happen to watched keys. Watches of absent ones are not logged."""
    group = Recorded("transactions")
    group.rows.late_expiries = True
    group.entry(transaction("SET k 1 | INCR k | GET k | SETEX {k}2 1 a | INCR {k}2"))
    group.entry(transaction("EXPIRE {k}2 3 | RENAME k {k}3"), transaction("SETBIT {k}3 9 1"))
    group.entry(script(admitted("SET k 5 PX 100 | DEL {k}3"), b"k"))
    failing = [[transactions.ERROR, b"ERR syntax error"], [b"TIME"], [b"INCR", b"k"]]
    group.entry(script(failing, b"k"))
    meanwhile = ("SET other 1", "SET k 1", "SET k 2", "DEL k", "SET k 3 | DEL k", "EXPIRE k 50")
    for before, change in product(("SET k 1", "SET k 1 PX 50"), meanwhile):
        group.clients(before)
        watched = group.execute("WATCH", "k")
        group.clients(change)
        group.wall_ms += 100
        group.entry(transaction("INCR {k}runs | APPEND k 0", watched))
        group.expire()
    watched = group.execute("WATCH", "k")
    group.entry(transaction("SET k first", watched), transaction("SET k second", watched))
    watched = group.execute("WATCH", "k")
    group.entry(transaction("SET k moved", replace(watched, epoch=watched.epoch + 1)))
    group.entry([b"FLUSHALL"], transaction("SET k flushed", watched))
    return group.entries


def idempotent_requests() -> list[Entry]:
    """Tokens with every kind of cached reply, over several periods."""
    group = Recorded("tokens")
    line = "INCR k | GET k | GETSET k a | INCR k | GETDEL k | GET k | MGET k {k}2 | SET k 1 EX 200"
    requests = [once(f"t{number}", it) for number, it in enumerate(admitted(line))]
    requests.append(once("exec", transaction("INCR k | GET k | RENAME {k}none k")))
    requests.append(once("null", transaction("INCR k", group.execute("WATCH", "k"))))
    writes = script(admitted("INCR {k}scripts"), b"k")
    for number, reply in enumerate((*REPLIES, list(REPLIES), {b"a": [1]})):
        requests.append(once(f"s{number}", writes, reply_codec.encode(reply)))
    for request in requests:
        group.entry(request)
    group.entry(once("t0", [b"DECR", b"k"]), once("t0", [b"INCR", b"other"]), [b"FLUSHALL"])
    for number in range(5):
        group.entry(*requests, once(f"new{number}", [b"INCR", b"k"]), [idempotency.FORGET])
        group.wall_ms += limits.TOKEN_MS * 2 // 3
    group.wall_ms += 2 * limits.TOKEN_MS
    group.entry([idempotency.FORGET])
    group.entry(*requests)
    return group.entries


def moved_tokens() -> list[Entry]:
    """Tokens and a watched key whose buckets go to another group and back."""
    source, target = Recorded("source of tokens"), Recorded("target of tokens", own=None)
    requests = [once("early", [b"INCR", b"foo"]), once("stays", [b"INCR", b"b"])]
    source.entry(*requests)
    for epoch, (giving, getting) in enumerate([(source, target), (target, source)], start=2):
        watched = giving.execute("WATCH", "foo")
        move = Mover(epoch, 5000, 13000, giving, getting)
        move.begin()
        move.copy(limit_rows=1)
        requests.append(once(f"during{epoch}", transaction("APPEND bar + | GET bar")))
        giving.entry(*requests)
        move.freeze()
        giving.entry(once("frozen", [b"INCR", b"foo"]), transaction("INCR foo"))
        move.copy()
        move.activate()
        move.release()
        getting.entry(transaction("SET foo watched", watched), *requests)
    return source.entries + target.entries


def ownership() -> list[Entry]:
    """Buckets that are owned one after the other, and commands on others."""
    group = Recorded("ownership", own=None)
    for bounds in ("5 5", "0 3 7 9000", "4 4 6 6", "3 10", "9001 9001 9002 12182", "16383 16383"):
        group.entry([b"_OWN", b"1", *bounds.encode().split()])
        group.clients("SET foo 1 | SETEX bar 50 2 | INCR foo | SET baz 3 | DEL bar")
    group.entry([b"FLUSHALL"])
    return group.entries


def moves() -> list[Entry]:
    """Buckets that go from one group to another and back, and a move that is cancelled."""
    source, target = Recorded("source"), Recorded("target", own=None)
    for group in (source, target):
        group.clients("SET foo 1 | SETEX bar 50 2 | SET baz 3 | SET {foo}2 4 PX 9000")
    for epoch, (giving, getting) in enumerate([(source, target), (target, source)] * 2, start=2):
        move = Mover(epoch, 5000, 13000, giving, getting)
        move.begin()
        move.copy(limit_rows=1)
        giving.clients("SETEX {foo}3 60 5 | DEL baz | APPEND bar + | SET bar 6 | DEL {foo}2")
        if epoch == 3:
            giving.entry([b"FLUSHALL"])
            giving.clients("SET foo 7 | SETEX baz 8 8")
        move.copy()
        move.freeze()
        giving.clients("SET foo 9")
        if epoch == 4:
            move.cancel()
            move.resume(cancelled=True)
            break
        move.copy()
        move.activate()
        move.release()
        getting.clients("INCR foo")
        getting.expire()
    spans = b"9 0 4999 1 0 0 5000 6000 2 8 2 6001 9000 0 0 0 9001 16383 1 0 0"
    source.entry([b"_RECOVER", *spans.split()])
    source.clients("SET foo 10 | SET bar 11 | SET baz 12")
    return source.entries + target.entries


PARTS = (commands, dumps, watches, idempotent_requests, moved_tokens, ownership, moves, metaservers)


def recorded() -> dict[str, list[Entry]]:
    """Return the entries of each group, by the `PARTS` of this file and of each `record_*.py`."""
    names = sorted(path.stem for path in Path(__file__).parent.glob("record_*.py"))
    others = (import_module(f"tests.compat.{name}").PARTS for name in names)
    return entries.by_group(entry for part in chain(PARTS, *others) for entry in part())


def released() -> list[list[Entry]]:
    """Return the entries of each group of each release."""
    files = {*RELEASES.glob("*.jsonl")} - {NEXT}
    return [group for path in files for group in entries.read(path).values()]


def write_next() -> None:
    """Write the groups that no release has yet."""
    known = released()
    entries.write(NEXT, chain(*(group for group in recorded().values() if group not in known)))


if __name__ == "__main__":
    match sys.argv[1:]:
        case [commit]:
            entries.write(RELEASES / f"{commit}.jsonl", chain(*recorded().values()))
        case _:
            sys.exit(__doc__)
