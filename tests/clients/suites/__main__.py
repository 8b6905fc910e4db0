"""Runs the libraries' own test suites while leaders change and their database moves."""

import argparse
import itertools
import os
import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path

from redis import Redis

from tests import forking, guard
from tests.allowed_skips import report_skip
from tests.chaos.namespaces import Network
from tests.clients.suites.runners import BULLMQ_VARIABLE, PORT, SUITES, Outcomes
from tests.clients.suites.unrest import FRONT, Unrest
from tests.clients.suites.verdict import Excuses, Verdict, judge
from tests.cluster.nodes import Cluster, running

RESULTS = Path("build/suites").resolve()
MIN_EVENTS = 5
"""Of each kind, during a whole suite."""
MAX_REPEATED = 0.05
"""The share of a whole suite that may pass only when it is repeated."""
FAILOVER_ERRORS = ("CLUSTERDOWN", "EXECUTED", "LOADING", "MOVED", "TIMEOUT", "TRYAGAIN")
ALARM = re.compile(r"^.*(?: ERROR | CRITICAL |disconnected \d+ subscribers).*", re.MULTILINE)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.clients.suites", description=__doc__)
    parser.add_argument("--calm", action="store_true", help="leave the cluster alone")
    parser.add_argument("suite", nargs="?", choices=SUITES, help="default: all")
    parser.add_argument("tests", nargs="*", help="files, or tests as a run prints them")
    args = parser.parse_args()
    if os.geteuid():
        sys.exit("the suites run in a network namespace, which needs root")
    sys.stdout.reconfigure(line_buffering=True)
    guard.start()
    status = 0
    for name in [args.suite] if args.suite else SUITES:
        if name == "bullmq" and not os.environ.get(BULLMQ_VARIABLE):
            report_skip(f"tests/clients/suites::{name}", f"{BULLMQ_VARIABLE} names no checkout")
            continue
        for problem in check(name, args.tests, args.calm):
            print(f"  FAILED {problem}")
            status = 1
    print(f"the logs of the suites and the nodes are in {RESULTS}")
    return status


def check(name: str, tests: Sequence[str], calm: bool) -> Iterator[str]:
    """Run a suite, or some of its tests, on a new cluster. Yield the problems."""
    directory = RESULTS / name
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    suite = SUITES[name](directory)
    attempts = itertools.count(1)

    def run(tests: Sequence[str]) -> Outcomes:
        return suite.run(tests, directory / f"attempt-{next(attempts)}.log")

    # The suites flush whatever answers at localhost:6379, so they get a network of their own.
    # That port is the last node's, because redis-py expects nothing to listen at 6390.
    flags = ("--mode", "standalone", "--base-port", PORT - 2)
    with Network(hosts=()), running(directory / "cluster", *flags) as cluster:
        forking.install()
        unrest = Unrest(cluster, suite.database)
        with nullcontext() if calm else unrest.running():
            verdict = judge(run, tests or suite.files, Excuses.of(name))
        show(name, verdict, unrest)
        yield from signs_of_failovers(cluster)
        on_calm = run([*verdict.failed]) if verdict.failed else {}
    for test, why in verdict.failed.items():
        where = "only on a restless" if on_calm.get(test) == "" and not calm else "on a calm"
        yield f"{where} cluster: {test}: {summary(why)}"
    if not tests and len(verdict.repeated) >= MAX_REPEATED * len(verdict.passed):
        yield "too few tests have passed at once"
    if not tests and not calm:
        yield from (f"too few {it}" for it, count in unrest.events.items() if count < MIN_EVENTS)


def signs_of_failovers(cluster: Cluster) -> Iterator[str]:
    """Yield the errors that the nodes know of. A library may have hidden them by a retry."""
    with Redis.from_url(cluster.url(FRONT)) as client:
        errors = client.info("errorstats")
    for code in FAILOVER_ERRORS:
        if found := errors.get(f"errorstat_{code}"):
            yield f"clients got {code} {found['count']} times"
    for name in cluster.names():
        yield from (f"{name} has logged: {it}" for it in ALARM.findall(cluster.log(name)))


def show(name: str, verdict: Verdict, unrest: Unrest) -> None:
    tests = (f"{len(it)} {kind.replace('_', ' ')}" for kind, it in verdict._asdict().items())
    events = (f"{count} {kind}" for kind, count in unrest.events.items())
    print(f"{name}: {', '.join(tests)}; {', '.join(events)}")
    for test, why in verdict.repeated.items():
        print(f"  repeated {test}: {summary(why)}")


def summary(why: str) -> str:
    """Return the line of a failure that names its exception."""
    return (re.findall(r"^E +(.*)", why, re.MULTILINE) or why.splitlines())[0][:200]


if __name__ == "__main__":
    sys.exit(main())
