"""The steps of the demo: a cluster of each mode, with killed nodes, moves, and checks."""

import itertools
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from eraft._impl import hashing
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.demo.demo_writer import Writer, stock_client, stock_standalone_client
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.local_cluster import cluster_file, cluster_nodes
from eraft.tools.supervisor.local_cluster.cluster_file import NodeEntry
from eraft.types import BUCKETS

KEYS = 3000
"""The keys that are written before any fault."""
JOBS = 300
"""The jobs that are pushed in standalone mode, both before and after the leader is killed."""
WRITES_BEFORE = 300
"""The writes that must be acknowledged before the leader is killed."""
WRITES_AFTER = 300
"""The writes that must be acknowledged while it is dead."""
GAP_LIMIT_S = 3.0
"""The demo fails if no write is acknowledged for this long after the kill."""
WAIT_S = 15.0
"""The demo fails if a condition for which it waits takes longer."""
SEGMENT_SIZE_BYTES = 4 * 1024 * 1024
READ_BATCH = 500
BALANCE_INTERVAL_S = 1


class Demo:
    """The steps of the demo. Each says what it does and checks the result."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._start_s = time.monotonic()
        self._expected: dict[str, str] = {}
        self._unknown = 0
        self._gap_s = 0.0
        self._client: Any = None

    def show(self) -> None:
        self._standalone()
        self._say("")
        self._start()
        self._config_table()
        self._stock_client()
        self._redis_cli()
        writer, victim = self._start_writer()
        try:
            self._kill_leader(writer, victim)
            self._restart_killed(writer, victim)
            self._add_group(writer)
            self._remove_group(writer)
            self._kill_all(writer)
        finally:
            writer.stop()
        self._say("")
        self._say(
            f"writes acknowledged: {len(self._expected)}, lost: 0, outcome unknown: "
            f"{self._unknown}, gap after the kill: {self._gap_s * 1000:.0f} ms"
        )
        self._say("all checks passed")

    # Output and checks

    def _say(self, text: str) -> None:
        elapsed_s = time.monotonic() - self._start_s
        print(f"[{elapsed_s:5.1f} s] {text}" if text else "", flush=True)

    def _check(self, holds: bool, text: str, failure: str = "") -> None:
        """Print a check that has passed; CommandFailed if it has not."""
        if not holds:
            raise CommandFailed(failure or f"check failed: {text}")
        self._say(f"  ok: {text}")

    def _eraft(self, *arguments: str, may_fail: bool = False) -> None:
        """Run an `eraft` command and show its output line by line while it runs."""
        self._say(f"$ eraft {shlex.join(arguments)}")
        command = [sys.executable, "-P", "-m", "eraft", *arguments]
        with subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process:
            for line in process.stdout or ():
                self._say(f"    {line.rstrip()}")
        if process.returncode and not may_fail:
            raise CommandFailed(f"eraft {arguments[0]} ended with exit status {process.returncode}")

    def _wait(self, condition: Callable[[], bool], text: str, writer: Writer | None = None) -> None:
        """Wait until a condition is true; fail if the writer, if any, fails meanwhile."""

        def failure() -> str:
            return writer.failure if writer else ""

        if not processes.wait_until(lambda: bool(failure()) or condition(), WAIT_S):
            raise CommandFailed(f"check failed after {WAIT_S:g} s: {text}")
        self._check(not failure(), text, failure())

    def _cluster(self) -> cluster_file.Cluster:
        return cluster_file.read(self._directory)

    def _report(self) -> status_report.Status:
        addresses = {node.id: node.admin for node in self._cluster().nodes}
        return status_report.gather(addresses, count_keys=True)

    def _connect(self, node: NodeEntry) -> None:
        """Make a new stock client, which learns the cluster from one node."""
        if self._client is not None:
            self._client.close()
        self._client = stock_client(node.client)

    def _group(self, gid: int) -> status_report.Status:
        return next(group for group in self._report()["groups"] if group["gid"] == gid)

    # Steps

    def _standalone(self) -> None:
        self._say("Standalone mode, the default: 3 processes, each of which looks like one Redis")
        words = ["--groups", "1", "--segment-size-bytes", str(SEGMENT_SIZE_BYTES)]
        self._eraft("cluster", "start", "--dir", str(self._directory), *words)
        self._wait(lambda: bool(self._group(1)["leader"]), "the data group has a leader")
        victim = self._cluster().node(str(self._group(1)["leader"]))
        other = self._survivor(victim)
        jobs = [f"job {n}" for n in range(2 * JOBS)]
        with stock_standalone_client(other.client) as client:
            self._say(f"A plain redis-py client pushes jobs at {other.name}; {victim.name} leads")
            for job in jobs[:JOBS]:
                client.rpush("jobs", job)
            self._eraft("cluster", "kill", victim.name, "--dir", str(self._directory))
            for job in jobs[JOBS:]:
                client.rpush("jobs", job)
            self._check(
                client.lrange("jobs", 0, -1) == jobs,
                f"all {len(jobs)} jobs are there once and in order, and the client saw no error",
            )
        self._eraft("cluster", "stop", "--dir", str(self._directory))
        cluster_file.discard(self._directory, self._cluster())

    def _start(self) -> None:
        self._say("Cluster mode: 3 processes, the metaserver and 2 groups with 3 replicas each")
        words = ["--mode", "cluster", "--nodes", "3", "--groups", "2", "--replicas", "3"]
        words += ["--segment-size-bytes", str(SEGMENT_SIZE_BYTES)]
        words += ["--balance-interval-s", str(BALANCE_INTERVAL_S)]
        self._eraft("cluster", "start", "--dir", str(self._directory), *words)
        cluster = self._cluster()
        pids = [node.pid for node in cluster.nodes if node.state == "running"]
        self._check(len(pids) == 3, f"3 processes run: {', '.join(map(str, pids))}")
        # The next steps rely on the client's list of masters. So leader balancing must have
        # finished: from here on only faults may move leaders.
        self._wait(self._leaders_spread, "the data groups are led by different nodes")

    def _leaders_spread(self) -> bool:
        self._connect(self._cluster().nodes[0])
        return len(self._client.get_primaries()) == 2

    def _config_table(self) -> None:
        self._say("The config table, version by version")
        happened = []
        for found in admin.ask(self._cluster().nodes[0].admin, "META", "LOG")["versions"]:
            happened += found["changes"]
            self._check(bool(found["changes"]), f"version {found['version']}: {happened[-1]}")
        joined = sum(" joins with weight 1" in change for change in happened)
        self._check(
            joined == 2 and happened[-1] == "the cluster is open",
            "two groups joined, then the cluster was opened",
        )
        counts = self._buckets()
        self._check(
            counts == {1: BUCKETS // 2, 2: BUCKETS // 2},
            f"the {BUCKETS} buckets are split: {counts[1]} to group 1, {counts[2]} to group 2",
        )

    def _stock_client(self) -> None:
        import redis

        self._say(f"{KEYS} keys through redis-py {redis.__version__} RedisCluster, one by one")
        begin_s = time.monotonic()
        for n in range(KEYS):
            key, value = f"key:{n}", f"value {n}"
            if self._client.set(key, value) is not True:
                raise CommandFailed(f"SET {key} was not answered OK")
            self._expected[key] = value
        took_s = time.monotonic() - begin_s
        self._say(f"  ok: {KEYS} writes acknowledged, each on 2 disks, {KEYS / took_s:.0f}/s")
        self._read_back()
        total = self._client.dbsize(target_nodes="primaries")
        self._check(total == KEYS, f"DBSIZE, summed over the masters: {total}")
        keys = {gid: self._group(gid)["keys"] for gid in (1, 2)}
        self._check(
            min(keys.values()) > 0 and sum(keys.values()) == KEYS,
            f"both groups have keys: {keys[1]} and {keys[2]}",
        )

    def _redis_cli(self) -> None:
        if shutil.which("redis-cli") is None:
            self._say("redis-cli is not installed: this step is skipped")
            return
        self._say("Write and read with redis-cli -c, through each node")
        for node in self._cluster().nodes:
            port = node.client.rpartition(":")[2]
            key, value = f"cli:{node.name}", f"by {node.name}"
            for words, wanted in ((["SET", key, value], "OK"), (["GET", key], value)):
                command = ["redis-cli", "-c", "-p", port, *words]
                result = subprocess.run(command, check=False, capture_output=True, text=True)
                got = (result.stdout or result.stderr).strip()
                self._check(got == wanted, f"$ {shlex.join(command)} -> {got}")
            self._expected[key] = value

    def _start_writer(self) -> tuple[Writer, NodeEntry]:
        cluster = self._cluster()
        victim = cluster.node(str(self._group(1)["leader"]))
        other = self._survivor(victim)
        self._say(f"{victim.name} leads group 1: a writer starts, and then {victim.name} is killed")
        table = admin.ask(other.admin, "META", "QUERY")
        writer = Writer("demo-writer", other.client, keys_of(table, 1))
        writer.start()
        return writer, victim

    def _survivor(self, victim: NodeEntry) -> NodeEntry:
        return next(node for node in self._cluster().nodes if node.id != victim.id)

    def _kill_leader(self, writer: Writer, victim: NodeEntry) -> None:
        self._wait(lambda: writer.since(0) >= WRITES_BEFORE, "the writer is running", writer)
        before_s = time.monotonic()
        self._eraft("cluster", "kill", victim.name, "--dir", str(self._directory))
        gone_s = time.monotonic()
        self._wait(
            lambda: writer.since(gone_s) >= WRITES_AFTER,
            f"writes flow again while {victim.name} is dead",
            writer,
        )
        self._gap_s = writer.gap_s(before_s)
        self._check(
            self._gap_s < GAP_LIMIT_S,
            f"longest time between two acknowledged writes: {self._gap_s * 1000:.0f} ms",
            f"no write was acknowledged for {self._gap_s:.1f} s; the limit is {GAP_LIMIT_S:g} s",
        )
        self._wait(
            lambda: all(group["leader"] for group in self._report()["groups"]),
            "every group has a leader on one of the other nodes",
            writer,
        )
        self._connect(self._survivor(victim))
        self._read_back(writer)

    def _restart_killed(self, writer: Writer, victim: NodeEntry) -> None:
        self._say(f"{victim.name} is started again while the writer runs")
        self._eraft("cluster", "restart", victim.name, "--dir", str(self._directory))
        goal = {group["gid"]: group["commit"] for group in self._report()["groups"]}
        self._wait(
            lambda: all(self._applied(victim, gid) >= index for gid, index in goal.items()),
            f"{victim.name} has caught up: "
            + ", ".join(f"group {gid} applied to {index}" for gid, index in goal.items()),
            writer,
        )

    def _applied(self, node: NodeEntry, gid: int) -> int:
        """Return the applied index of a group on the node, -1 if it has no replica."""
        groups = admin.ask(node.admin, "STATUS")["groups"]
        return max((group["applied"] for group in groups if group["gid"] == gid), default=-1)

    def _add_group(self, writer: Writer) -> None:
        self._say(
            "A new node and a third group: a third of the buckets moves while the writer runs"
        )
        self._eraft("cluster", "add-node", "--dir", str(self._directory))
        self._move_buckets(writer, "add-group")
        counts = self._buckets()
        self._check(
            len(counts) == 3 and max(counts.values()) - min(counts.values()) <= 1,
            "every group has its share of the buckets: "
            + ", ".join(f"group {gid} has {count}" for gid, count in counts.items()),
        )

    def _remove_group(self, writer: Writer) -> None:
        self._say("Group 1 is removed while the writer writes to its keys")
        self._move_buckets(writer, "remove-group", "1")
        counts = self._buckets()
        self._check(
            1 not in counts and sum(counts.values()) == BUCKETS,
            f"groups {' and '.join(map(str, counts))} have all {BUCKETS} buckets",
        )
        self._connect(self._cluster().nodes[0])
        self._read_back(writer)

    def _move_buckets(self, writer: Writer, *words: str) -> None:
        """Run a command that moves buckets, and show how long no group served them."""
        before_s = time.monotonic()
        version = self._report()["table_version"]
        self._eraft("cluster", *words, "--dir", str(self._directory))
        answers = [admin.ask(node.admin, "STATUS") for node in self._cluster().nodes]
        frozen_ms = [
            move["frozen_ms"]
            for answer in answers
            for move in answer["moved"]
            # An epoch is a version of the config table, so these moves are this command's.
            if move["epoch"] > version
        ]
        self._check(
            bool(frozen_ms) and not writer.failure,
            f"{len(frozen_ms)} moves; longest freeze of a bucket: {max(frozen_ms, default=0)} ms, "
            f"longest time between two acknowledged writes: {writer.gap_s(before_s) * 1000:.0f} ms",
            writer.failure or "no node reports a move",
        )

    def _buckets(self) -> dict[int, int]:
        """Return how many buckets each group owns, by the config table."""
        table = admin.ask(self._cluster().nodes[0].admin, "META", "QUERY")
        counts: Counter[int] = Counter()
        for start, end, gid in table["buckets"]:
            counts[gid] += end - start + 1
        return counts

    def _kill_all(self, writer: Writer) -> None:
        pids = [node.pid for node in self._cluster().nodes if node.pid is not None]
        self._say(
            f"SIGKILL to all nodes at once while the writer runs: pids {', '.join(map(str, pids))}"
        )
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        gone = [processes.wait_gone(pid, WAIT_S) for pid in pids]
        self._check(len(gone) == 4 and all(gone), "all 4 processes are gone")
        writer.stop()
        if writer.failure:
            raise CommandFailed(writer.failure)
        self._expected.update(writer.acknowledged)
        self._say(
            f"  the writer: {len(writer.acknowledged)} writes acknowledged, {len(writer.unknown)} "
            f"with unknown outcome, {writer.refused} certainly not executed and sent again"
        )
        self._eraft("cluster", "start", "--dir", str(self._directory))
        self._connect(self._cluster().nodes[0])
        self._read_back()
        # During a leadership transfer a group has no leader for a moment.
        self._eraft("cluster", "status", "--dir", str(self._directory), may_fail=True)
        self._unknown = len(writer.unknown)

    def _read_back(self, writer: Writer | None = None) -> None:
        """Read every acknowledged write and check that none is lost."""
        expected = self._expected | (dict(writer.acknowledged) if writer else {})
        unread = iter(expected)
        lost = []
        while keys := list(itertools.islice(unread, READ_BATCH)):
            values = self._client.mget_nonatomic(keys)
            lost += [key for key, got in zip(keys, values, strict=True) if got != expected[key]]
        self._check(
            not lost,
            f"all {len(expected)} acknowledged writes are there, lost: 0",
            f"{len(lost)} of {len(expected)} acknowledged writes are lost, such as {lost[:3]}",
        )

    # The end

    def show_logs(self) -> None:
        """Print the end of each node's log, which may show why a check failed."""
        for log in sorted(self._directory.glob("*.log")):
            print(f"the end of {log}:\n{processes.log_tail(str(log))}")

    def remove(self) -> None:
        """End all processes and remove the directory."""
        if self._client is not None:
            self._client.close()
        if cluster_file.exists(self._directory):
            with cluster_file.changing(self._directory) as cluster:
                for node in cluster.nodes:
                    if node.pid is not None:
                        cluster_nodes.kill(node)
        shutil.rmtree(self._directory, ignore_errors=True)


def keys_of(table: dict[str, Any], gid: int) -> Iterator[str]:
    """Yield different keys of a group, without end."""
    ranges = [(start, end) for start, end, owner in table["buckets"] if owner == gid]
    for n in itertools.count():
        bucket = hashing.bucket_of(b"write:%d" % n)
        if any(start <= bucket <= end for start, end in ranges):
            yield f"write:{n}"
