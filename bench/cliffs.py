"""The costs of all forms of commands. A *cliff* costs far more than SET, GET and Redis.

Each form runs on eraft in standalone mode and on Redis+2, with the clients of `commands.py`. Its
cost is the CPU time of all servers. One that is near its bound is measured in several rounds.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from functools import cache, partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench import forms
from bench.clients import HOST
from bench.commands import PIPELINE, Cost, cost_of, number, ran_s
from bench.comparison import running
from bench.forms import Form
from bench.loads import attempt
from bench.part_rounds import REPLICAS
from bench.pipelines import ANY, send, windows
from bench.programs import say
from bench.standalone import Standalone
from bench.systems import SETTLE_S, System, wait_until
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandSpec
from eraft.tools.cluster_client import admin

BOUND = 3.0
NEAR = 1.3
"""A cost within this factor of its bound may be on the wrong side of it by chance."""
COMMANDS, LONG_COMMANDS, BASE_COMMANDS = 1024, 128, 3072
"""Those of a run: of most forms, of one with many keys, and of the cheap SET and GET."""
READ_PASSES = 8
"""How often a run reads each key, so that fewer have to be prepared."""
QUIET_WINDOW_S, QUIET_CORES = 0.025, 0.25

LINE = "{:<72}{:>9}{:>9}{:>14}{:>11}  {}"
TITLES = ("", "CPU us", "leader", "x SET or GET", "x Redis+2", "")


class Sample(NamedTuple):
    """The cost of a form on eraft."""

    cpu_us: float
    leader_us: float
    multiple: float
    """The ratio to a SET or GET."""
    of_redis: float | None
    """The ratio to the same form on Redis+2, None if that refuses it."""

    @property
    def excess(self) -> float:
        """The cost as a multiple of its bound. A form above 1 is a cliff."""
        return min(self.multiple, self.of_redis or self.multiple) / BOUND


def middle(samples: Sequence[Sample]) -> Sample:
    """Return the median of each figure."""
    return Sample._make(None if None in it else median(it) for it in zip(*samples, strict=True))


def refusal(connection: admin.Connection, form: Form) -> str:
    """Call a form once on its keys. Return the error with which it is answered, if any."""
    before = [
        request.encoded() % key
        for state, keys in form.keys(1).items()
        for request in state
        for key in keys
    ]
    data = b"".join([*before, form.encoded() % form.numbers(1)[0]])
    replies = connection.pipeline(data, len(before) + 1)
    return next((str(it) for it in replies if isinstance(it, admin.Refused)), "")


def connect(system: System) -> admin.Connection:
    """Return a connection to a system, which then has the scripts of the forms."""
    connection = admin.Connection(f"{HOST}:{system.target().port}")
    for command in forms.BEFORE:
        connection.call(*command)
    return connection


def run(system: System, form: Form, count: int) -> Cost:
    """Prepare the keys of so many commands, and run these; LoadFailed if that does not count."""
    port, passes = system.target().port, 1 if form.writes else READ_PASSES
    for state, keys in form.keys(count // passes).items():
        for request in state:
            send(port, windows(request.encoded(), keys), request.reply)
    with admin.Connection(f"{HOST}:{port}") as connection:
        settle = partial(wait_for_replicas, connection, system.pids())
        settle()
        commands = list(windows(form.encoded(), form.numbers(count // passes) * passes, PIPELINE))
        return cost_of(system, commands, ANY, settle if form.writes else None)


def wait_for_replicas(connection: admin.Connection, pids: list[int]) -> None:
    """Wait until the servers are idle. To ask them would cost as much as a thousand SETs."""

    def idle() -> bool:
        before_s = ran_s(pids)
        time.sleep(QUIET_WINDOW_S)
        # On a busy machine a server with work may not have had a core.
        runnable = any(") R " in Path(f"/proc/{pid}/stat").read_text() for pid in pids)
        return not runnable and ran_s(pids) - before_s < QUIET_CORES * QUIET_WINDOW_S

    connection.call("SET", "last", 1)  # tells the followers that the earlier entries are committed
    wait_until(idle, SETTLE_S, lambda: "the servers to become idle")


def measure(
    eraft: System, redis: System, chosen: list[Form], rounds: int
) -> Iterator[tuple[str, Sample]]:
    """Yield the cost of each form: of one round, or near its bound of all."""

    def cost(system: System, form: Form, count: int) -> Cost:
        return attempt(f"{system.title} {form.title}", partial(run, system, form, count), [])

    @cache
    def base_us(name: bytes, _round: int) -> float:
        return cost(eraft, forms.forms_of(ALL_COMMANDS[name])[0], BASE_COMMANDS).cpu_us_per_op

    def sample(form: Form, index: int, *, in_redis: bool) -> Sample:
        count = COMMANDS if len(form.states) < forms.LONG // 2 else LONG_COMMANDS
        own = cost(eraft, form, count)
        multiple = own.cpu_us_per_op / base_us(b"SET" if form.writes else b"GET", index)
        of_redis = own.cpu_us_per_op / cost(redis, form, count).cpu_us_per_op if in_redis else None
        return Sample(own.cpu_us_per_op, own.leader_cpu_us_per_op, multiple, of_redis)

    with connect(eraft) as ours, connect(redis) as theirs:
        for form in chosen:
            if refused := refusal(ours, form):
                say(f"{form.title} is left out: {refused}")
                continue
            once = partial(sample, form, in_redis=not refusal(theirs, form))
            first = once(0)
            more = range(1, rounds) if 1 / NEAR < first.excess < NEAR else ()
            yield form.title, middle([first, *map(once, more)])


def compare(specs: list[CommandSpec], rounds: int, directory: str | None) -> dict[str, object]:
    """Measure the forms of commands, print each and then the cliffs, and return all by title."""
    eraft, redis = Standalone(), REPLICAS()
    found: dict[str, Sample] = {}
    with running([eraft, redis], directory) as machine:
        print(f"standalone mode, at the leader; {machine}", LINE.format(*TITLES), sep="\n")
        for spec in specs:
            for title, sample in measure(eraft, redis, forms.forms_of(spec), rounds):
                found[title] = sample
                print(line(title, sample), flush=True)
    print("", *report(found), sep="\n")
    return {title: sample._asdict() for title, sample in found.items()}


def line(title: str, sample: Sample) -> str:
    cells = (number(value, ".1f") for value in sample)
    return LINE.format(title, *cells, "CLIFF" if sample.excess > 1 else "").rstrip()


def report(found: dict[str, Sample]) -> list[str]:
    """Return the cliffs, the steepest first."""
    cliffs = sorted((it for it in found if found[it].excess > 1), key=lambda it: -found[it].excess)
    return [
        f"{len(cliffs)} of {len(found)} forms cost more than {BOUND:g} SETs or GETs, "
        f"and more than {BOUND:g} times what Redis+2 needs",
        *(line(title, found[title]) for title in cliffs),
    ]
