"""`python -m tests.chaos operator`: an operator's commands at random, while jobs flow.

A run consists of *episodes*, each with a new cluster and a seed of its own. Those with an odd seed
begin with the last release. After each step, the clients have to be served, the groups have to have
the replicas of which the operator was told, and the archive has to restore to the same contents.
"""

from __future__ import annotations

import argparse
import itertools
import shutil
import subprocess
import time
import traceback
from collections import Counter
from pathlib import Path
from random import Random

from eraft.diagnosis.advice import BALANCE
from tests.chaos.operating.application import Application
from tests.chaos.operating.operator import Operator, Refused
from tests.chaos.operating.restoring import check_restore
from tests.chaos.operating.site import Site
from tests.cli.local import wait_until

HELP = "an operator's commands at random, while jobs flow and an archiver runs"
LAST_RELEASE = "8b3574ae"
ROOT = Path(__file__).parents[3]


def add_arguments(parser: argparse.ArgumentParser, seed: int) -> None:
    add = parser.add_argument
    add("--seconds", type=float, default=0, help="begin further episodes for so long")
    add("--episodes", type=int, default=2, help="the least number of episodes (default 2)")
    add("--steps", type=int, default=25, help="of each episode (default %(default)s)")
    add("--seed", type=int, default=seed, help="of the first episode (default: from the clock)")
    parser.set_defaults(function=show)


def show(args: argparse.Namespace, directory: Path) -> int:
    """Run the episodes, and keep the directories of those that fail."""
    old_tree = _check_out_last_release(directory / "last-release")
    began_s = time.monotonic()
    counts: Counter[str] = Counter()
    for number in itertools.count():
        if number >= args.episodes and time.monotonic() - began_s >= args.seconds:
            break
        seed = args.seed + number
        place = directory / f"seed-{seed}"
        place.mkdir()
        print(f"seed {seed}", flush=True)
        counts["episodes"] += 1
        try:
            _run_episode(place, old_tree, seed, args.steps, counts)
            shutil.rmtree(place)
        except Exception:  # the other episodes go on
            print(f"FAILED seed {seed}: {traceback.format_exc()}", flush=True)
            counts["FAILED"] += 1
    summary = ", ".join(f"{name} {count}" for name, count in sorted(counts.items()))
    print(f"in {time.monotonic() - began_s:.0f} s: {summary}")
    return 1 if counts["FAILED"] else 0


def _check_out_last_release(tree: Path) -> Path:
    """Return a directory with its package, which runs in pure Python."""
    tree.mkdir()
    git = ["git", "-C", ROOT, "archive", LAST_RELEASE, "eraft", "deploy"]
    packed = subprocess.run(git, capture_output=True, check=True).stdout
    subprocess.run(["tar", "-x", "-C", tree], input=packed, check=True)
    return tree


def _run_episode(place: Path, old_tree: Path, seed: int, steps: int, counts: Counter[str]) -> None:
    with Site(place, old_tree) as site, Application() as application:
        operator = Operator(site, application, Random(seed), is_old=bool(seed % 2))
        try:
            operator.deploy()
            for _ in range(steps):
                counts[_take_step(operator)] += 1
                _check(site, application, operator)
                operator.stop_removed()
        finally:
            (place / "events.log").write_text("\n".join(application.events))
        counts["jobs"] += len(application.acknowledged)
        counts["repeated jobs"] += application.runs - len(application.done)


def _take_step(operator: Operator) -> str:
    """Take the next step that fits, and return its kind."""
    while True:
        step = operator.draw()
        try:
            done, kind = step(), step.__name__
        except Refused as refusal:
            done, kind = str(refusal), "refused"
        if done is not None:
            print(f"  {time.strftime('%T')} {done}", flush=True)
            return kind


def _check(site: Site, application: Application, operator: Operator) -> None:
    application.served(operator.change_accounts)
    running = {it.name for it in site.running}
    assert all(it.is_running for it in site.running), "a machine has exited"
    wait_until(lambda: not operator.told.lacking(site.voters(), running), "replicas are restored")
    operator.voters = site.voters()
    operator.told.check(operator.voters)
    is_all_used = all({*it} == running for it in operator.voters.values())
    if is_all_used and len(running) < len(site.machines):
        status = site.command("status").stdout
        assert BALANCE not in status, f"only a machine that is off has room, but:\n{status}"
    with application.at_rest():
        check_restore(site, application)
