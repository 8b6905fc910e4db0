"""Store data with a release, for later ones to open: see README.md.

Usage: python -m tests.compat.store ERAFT OUT.tar.xz

ERAFT is the executable of the release. There are two clusters of each mode, and in all n3 lacks
what came last: one was killed, with everything still in the logs, the other was stopped. Of each
node's directory there is only what it needs to start.
"""

import json
import os
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from itertools import product
from pathlib import Path
from typing import Any

from redis import Redis
from redis.cluster import RedisCluster

from eraft import databases
from eraft.tools.cluster_client import admin
from tests.cli.local import wait_until
from tests.shardkv.types import samples

FAR_MS = 4_102_444_800_000
MOVED_KEY = "{k596}once"
"""A key of bucket 0 or database 0, which moves between the early writes and the late ones."""
MOVED_BUCKETS = {databases.CLUSTER: "0-199", databases.STANDALONE: str(databases.BUCKET_OF[0])}
COLLECTIONS_DATABASE = 3
NOTIFICATIONS = "Kl"
"""The flags of keyspace notifications."""
SETTINGS = [
    "--segment-size-bytes",
    "131072",
    "--log-retention-bytes",
    "1048576",
    "--check-ticks",
    "20",
    "--balance-interval-s",  # `server_of` follows no leader that moves
    "3600",
]
LIBRARY = """#!lua name=%s
redis.register_function('%s_add', function(keys, args)
    return redis.call('INCRBY', keys[1], args[1])
end)"""
COMPARED_S = 4
"""Some comparisons of the replicas."""
ON_SAMPLES = """
LPOP list:large 30 | LSET list:large 100 late | LREM list:long 1 01 | HDEL hash:long 01
HINCRBY hash:large late 5 | SPOP set:large 50 | SADD set:numbers late | ZPOPMIN zset:large 20
ZINCRBY zset:small 0.5 late | XADD stream:large 900-0 field late | XACK stream:large b 5-1 6-2
XREADGROUP GROUP a late COUNT 2 STREAMS stream:large > | DEL set:small
"""
"""The late writes on collections."""
DISCARDED = [f"{{discarded}}{number}" for number in range(400)]
"""Lists with pages, so many that their sweep takes seconds."""
EXPIRING_HASH = "hash:expiring"
"""Its field `soon` expires at FAR_MS, and its field `kept` never."""
POPPED, AWAITED = "tickets:popped", "tickets:awaited"
"""Lists that have a filled and a waiting ticket when the nodes end."""
SCHEDULED = "tickets:scheduled"
"""A sorted set whose only member is in the ticket of a script when the nodes end."""
WATCHED_QUEUES = "0:nightly=7200"
CACHE_DATABASE = 1
STANDALONE_SETTINGS = {
    "cache-databases": f"{CACHE_DATABASE}={16 * 1024 * 1024}",
    "leader-zones": "east",
    "sentinel-names": "jobs",
    "sentinel-login": "no",
}
SIZE_SETTINGS = {
    "database-sizes": f"2={64 * 1024 * 1024}:allkeys 4={1024 * 1024 * 1024}:noeviction",
    "max-returns": "3",
}
TIES = "zset:ties"
TIED_MEMBERS = [f"{'x' * 600}{number}" for number in range(9)]
"""The members of TIES, which all have the same score."""
READS = {
    "string": "GET #",
    "hash": "HGETALL #",
    "list": "LRANGE # 0 -1",
    "set": "SMEMBERS #",
    "zset": "ZRANGE # 0 -1 WITHSCORES",
    "stream": "XINFO STREAM # FULL COUNT 0",
}
"""By type: the command that reads all of the key `#`."""

Client = Redis | RedisCluster


def run(*words: str | Path) -> None:
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


def nodes(home: Path) -> list[dict[str, Any]]:
    return list(json.loads((home / "cluster.json").read_text())["nodes"])


def end(home: Path, how: signal.Signals, *names: str) -> None:
    """Send a signal to these nodes or to all, and wait for their end."""
    pids = [it["pid"] for it in nodes(home) if it["name"] in names or not names]
    for pid in filter(is_running, pids):
        os.kill(pid, how)
    wait_until(lambda: not any(map(is_running, pids)), f"{how.name} has ended the nodes {pids}")


def is_running(pid: int) -> bool:
    return Path(f"/proc/{pid}/exe").exists()


def client(home: Path, mode: str, database: int = 0, node: int = 0) -> Client:
    host, port = nodes(home)[node]["client"].rsplit(":", 1)
    if mode == databases.STANDALONE:
        return Redis(host=host, port=int(port), db=database)
    return RedisCluster(host=host, port=int(port))


def server_of(redis: Client, key: str | bytes) -> AbstractContextManager[Redis]:
    """Return a client of a single node that serves the key."""
    if isinstance(redis, Redis):
        return nullcontext(redis)
    return redis.get_redis_connection(redis.get_node_from_key(key))


def write(redis: Client, name: str) -> None:
    for number in range(20):
        redis.set(f"{name}:{number}", number * 7919)
        redis.set(f"{name}:until:{number}", number, pxat=FAR_MS + number)
    redis.set(f"{name}:\r\n\0\xff", bytes(range(256)))
    redis.set(f"{name}:large", bytes(50_000))
    redis.append(f"{name}:1", "+")
    redis.incrbyfloat(f"{name}:2", 0.1)
    redis.persist(f"{name}:until:3")
    redis.delete(f"{name}:4")
    redis.setbit(f"{name}:bits", 77, 1)
    redis.restore(f"{name}:restored", FAR_MS, redis.dump(f"{name}:1"), absttl=True)
    redis.function_load(LIBRARY % (name, name))
    key = f"{name}:5"
    with server_of(redis, key) as leader:
        leader.copy(key, f"{{{key}}}copy")
        leader.fcall(f"{name}_add", 1, key, 3)
        leader.eval("redis.call('APPEND', KEYS[1], '0')", 1, key)
        leader.pipeline().incr(key).rename(f"{{{key}}}copy", f"{{{key}}}renamed").execute()
        leader.transaction(lambda watching: (watching.multi(), watching.incr(key)), key)
    for key, token in ((f"{name}:once", f"{name}:token"), (MOVED_KEY, name)):
        with server_of(redis, key) as leader:
            leader.execute_command("ERAFT.ONCE", key, token, "INCR", key)


def execute(redis: Client, name: bytes, *args: bytes) -> None:
    """Execute a command on a sample, whose key begins with its type."""
    key = next(it for it in args if as_json(it).partition(":")[0] in READS)
    with server_of(redis, key) as leader:
        leader.execute_command(name.decode(), *args)


def write_collections(redis: Client) -> None:
    for args in samples.commands(300):
        execute(redis, *args)
    redis.rpush("list:tall", *(f"{number:0500}" for number in range(600)))
    for key in DISCARDED:
        redis.rpush(key, *[bytes(500)] * 5)
    for line in (
        f"HSET {EXPIRING_HASH} soon 1 kept 2",
        f"HPEXPIREAT {EXPIRING_HASH} {FAR_MS} FIELDS 1 soon",
        "SETBIT string:paged 400000 1",
        "SETRANGE string:paged 20000 piece",
        "PFADD string:sketch a b c",
        "GEOADD zset:places 13.4 52.5 berlin",
        f"ZADD {TIES} 0 {' 0 '.join(TIED_MEMBERS)}",
    ):
        execute(redis, *line.encode().split())


def change_collections(redis: Client) -> None:
    for line in ON_SAMPLES.strip().splitlines():
        for words in line.split(" | "):
            execute(redis, *words.encode().split())
    redis.ltrim("list:tall", 500, -1)


def command(line: str, key: bytes) -> list[bytes]:
    """Return the arguments of a command in which `#` stands for the key."""
    return [key if word == "#" else word.encode() for word in line.split()]


def as_json(reply: Any) -> Any:
    """Return a parsed reply with texts in place of bytes."""
    if isinstance(reply, list):
        return [as_json(it) for it in reply]
    return reply.decode("latin-1") if isinstance(reply, bytes) else reply


def describe(connection: admin.Connection, key: bytes) -> list[Any]:
    """Return the value, the expiry time and the type of a key."""
    kind = as_json(connection.call("TYPE", key))
    value = as_json(connection.call(*command(READS[kind], key)))
    return [value, connection.call("PEXPIRETIME", key), kind]


def state(home: Path, mode: str) -> dict[str, Any]:
    """Return the description of each key that stays, by its stored name."""
    if mode == databases.STANDALONE:
        places = [(nodes(home)[0]["client"], *it) for it in enumerate(databases.TAGS)]
    else:
        places = [(it.name, 0, b"") for it in client(home, mode).get_primaries()]
    found = {}
    for address, database, tag in places:
        with admin.Connection(address) as connection:
            connection.call("SELECT", database)
            for key in {*connection.call("KEYS", "*")} - {*map(str.encode, DISCARDED)}:
                found[as_json(tag + key)] = describe(connection, key)
    return dict(sorted(found.items()))


def store(eraft: str, home: Path, mode: str) -> dict[str, Any]:
    """Fill a cluster that is left running, without n3. Return its `state`."""
    run(eraft, "cluster", "start", "--dir", home, "--mode", mode, *SETTINGS)
    redis = client(home, mode)
    redis.config_set("notify-keyspace-events", NOTIFICATIONS)
    redis.config_set("watched-queues", WATCHED_QUEUES)
    if mode == databases.STANDALONE:
        for name, value in (STANDALONE_SETTINGS | SIZE_SETTINGS).items():
            redis.config_set(name, value)
        client(home, mode, CACHE_DATABASE).set("cached", "page")
    write(redis, "early")
    write_collections(client(home, mode, COLLECTIONS_DATABASE))
    for node in range(3):  # each is a front, and has its last batch in a row
        client(home, mode, databases.DATABASES - 1, node).incr("early:6")
    time.sleep(COMPARED_S)
    end(home, signal.SIGKILL, "n3")
    run(eraft, "cluster", "add-node", "--dir", home, "--group", "1")
    redis.execute_command("ACL SETUSER", "bob", "on", ">builder", "~early:*", "+get")
    redis.execute_command("ACL SETUSER", "ann", "on", ">a", "%R~early:*", "%W~late:*", "+@all")
    redis.execute_command("ACL SETUSER", "ann", "%R~both", "%W~both", "-@scripting", "+fcall")
    run(eraft, "meta", "move", "2", MOVED_BUCKETS[mode], "--dir", home)
    time.sleep(COMPARED_S)
    run(eraft, "meta", "join", "3", "1", "2", "4", "--node", nodes(home)[0]["admin"])
    write(client(home, mode), "late")
    redis = client(home, mode, COLLECTIONS_DATABASE)
    change_collections(redis)
    return state(home, mode)


@contextmanager
def unfinished_work(home: Path, mode: str) -> Iterator[None]:
    """Make a waiting ticket, garbage, and two jobs whose grace lasts for another half a second."""
    redis, collections = client(home, mode), client(home, mode, COLLECTIONS_DATABASE)
    redis.config_set("redeliver", "all")
    redis.zadd(SCHEDULED, {"job": 7})
    with (
        server_of(redis, AWAITED) as waiting,
        server_of(redis, POPPED) as popping,
        server_of(client(home, mode), SCHEDULED) as scheduler,
    ):
        blocked = waiting.connection_pool.get_connection()
        blocked.send_command("BRPOP", AWAITED, 0)
        wait_until(lambda: waiting.info("clients")["blocked_clients"], "a worker waits")
        collections.delete(*DISCARDED)
        popping.lpush(POPPED, "job")
        assert popping.brpop([POPPED]) == (POPPED.encode(), b"job")
        assert scheduler.eval("return redis.call('ZPOPMIN', KEYS[1])", 1, SCHEDULED)[0] == b"job"
        yield


def main(eraft: str, out: str) -> None:
    endings = {"killed": signal.SIGKILL, "stopped": signal.SIGTERM}
    with tempfile.TemporaryDirectory() as root, tarfile.open(out, "w:xz", preset=9) as archive:
        for mode, ending in product(databases.MODES, endings):
            home = Path(root, ending if mode == databases.CLUSTER else f"{mode}-{ending}")
            try:
                expected = store(eraft, home, mode)
                with unfinished_work(home, mode):
                    end(home, endings[ending])
            finally:
                run(eraft, "cluster", "stop", "--dir", home)
            (home / "expected.json").write_text(json.dumps(expected))
            pack(archive, home)


def pack(archive: tarfile.TarFile, home: Path) -> None:
    for path in sorted(home.rglob("*")):
        kept = path.parent.name in ("log", "state") and not path.name.startswith("LO")
        if path.is_file() and (kept or path.name in ("identity.json", "expected.json")):
            info = tarfile.TarInfo(str(path.relative_to(home.parent)))
            info.size = path.stat().st_size
            with path.open("rb") as file:
                archive.addfile(info, file)


if __name__ == "__main__":
    main(*sys.argv[1:])
