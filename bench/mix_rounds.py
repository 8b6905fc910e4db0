"""The rounds of the mixed loads: systems are started for each setup, filled, and loaded in turn."""

from __future__ import annotations

import argparse
import contextlib
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, TypeVar

from bench import mix_client, mix_report
from bench.comparison import running
from bench.loads import attempt
from bench.mix_report import Results, Row
from bench.mixes import FEW_KEYS, Mix, Setup
from bench.programs import say
from bench.systems import ONE_GROUP, Eraft, Store, wait_until
from eraft.cli.arguments import positive
from eraft.errors import EraftError
from eraft.tools.bench.measuring import cpu_s
from eraft.tools.failures import CommandFailed

T = TypeVar("T")

QUIET_WINDOW_S, QUIET_CORES, QUIET_S = 0.1, 0.15, 10.0


class Pace(NamedTuple):
    """The lengths of the runs in seconds."""

    warm_up_s: float
    run_s: float
    sustained_s: float
    fixed_rate_s: float

    def seconds(self, mix: Mix) -> float:
        return self.fixed_rate_s if mix.rate else self.sustained_s if mix.sustained else self.run_s


FULL, HALF = Pace(1, 3, 15, 90), Pace(0.5, 1.5, 7.5, 90)
SHORT, QUICK = Pace(0.3, 1.2, 5, 30), Pace(0.1, 0.3, 0.5, 1)

Stores = Callable[[Setup], list[Store]]
"""Returns the systems for a setup, not yet started."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags that only mixed loads have."""
    parser.add_argument(
        "--short", action="store_true", help="shorter runs: all mixed loads in ten minutes"
    )
    parser.add_argument(
        "--half", action="store_true", help="runs of half the length, except for the fixed rate"
    )
    parser.add_argument(
        "--keys",
        type=positive,
        metavar="N",
        help=f"at most so many keys in mixed loads (with --quick {FEW_KEYS:,})",
    )


class MixRounds:
    """Measures mixed loads, and prints the rows of each when it has ended."""

    def __init__(self, args: argparse.Namespace, rounds: int, stores: Stores) -> None:
        self.results = Results(rounds)
        self._pace = QUICK if args.quick else SHORT if args.short else HALF if args.half else FULL
        self._keys: int | None = args.keys or (FEW_KEYS if args.quick else None)
        self._directory: str | None = args.dir
        self._stores = stores

    def measure(self, mixes: Sequence[Mix], save: Callable[[], None]) -> None:
        """Measure the loads, and call `save` after each. One that fails does not stop the rest."""
        by_setup: dict[Setup, list[Mix]] = {}
        for mix in mixes:
            if mix.setup.tls and not mix_client.speaks_tls():
                self._note(f"{mix.name} is left out: it needs OpenSSL's headers (libssl-dev)")
                continue
            mix = mix.with_at_most(self._keys or mix.setup.keys)
            by_setup.setdefault(mix.setup, []).append(mix)
        if self._pace != FULL:
            self._note(shortened(self._pace))
        for setup, sharing in by_setup.items():
            try:
                self._measure_setup(setup, sharing, save)
            except EraftError as error:
                self._fail(f"{setup}: {error}")
            save()
        print("", *self.results.footnotes(), "", sep="\n", flush=True)

    def check(self) -> None:
        """Raise CommandFailed if a load has failed."""
        if self.results.failures:
            raise CommandFailed("; ".join(self.results.failures))

    def _measure_setup(self, setup: Setup, mixes: list[Mix], save: Callable[[], None]) -> None:
        stores = self._stores(setup)
        if "eraft" in [it.name for it in stores]:
            stores.append(Eraft(ONE_GROUP, "eraft, 1 group", "cython"))
        stores = [it for it in stores if any(mix_client.serves(it, mix) for mix in mixes)]
        reads = any("GET" in request for mix in mixes for request in mix.requests)
        with running(stores, self._directory) as self.results.machine:
            for store in stores:
                say(f"{store.title}: writing {setup}")
                self._attempt(store, "filling", partial(mix_client.fill, store, setup))
                if reads:
                    self._attempt(store, "warming", partial(mix_client.warm, store, setup))
            print(f"\n{setup}\n{mix_report.HEAD}", flush=True)
            for mix in mixes:
                try:
                    row = self._measure_mix(mix, stores)
                except EraftError as error:
                    self._fail(f"{mix.name}: {error}")
                    continue
                self.results.rows.append(row)
                print("\n".join(mix_report.lines(row)), flush=True)
                save()

    def _measure_mix(self, mix: Mix, stores: list[Store]) -> Row:
        stores = [it for it in stores if mix_client.serves(it, mix)]
        seconds = self._pace.seconds(mix)
        row = Row(mix.name, mix.title, str(mix.setup), seconds, bool(mix.rate), {})
        # The tail of a fixed rate comes from rare stalls, which a median of short runs would hide.
        for number in range(1 if mix.rate else self.results.rounds):
            # The order alternates, so that no system always comes first.
            for store in stores[::-1] if number % 2 else stores:
                load = partial(mix_client.run, store, mix, seconds, self._pace.warm_up_s)
                row.runs.setdefault(store.title, []).append(self._attempt(store, mix.name, load))
        return row

    def _attempt(self, store: Store, what: str, load: Callable[[], T]) -> T:
        result = attempt(f"{store.title} {what}", load, self.results.repeated)
        store.settle()
        wait_for_quiet(store.pids())
        return result

    def _note(self, text: str) -> None:
        self.results.notes.append(text)
        print(text, flush=True)

    def _fail(self, text: str) -> None:
        self.results.failures.append(text)
        print(f"FAILED: {text}", flush=True)


def shortened(pace: Pace) -> str:
    kinds = ("", "sustained loads ", "the fixed rate ")
    changes = [
        f"{kind}{run_s:g} s instead of {full_s:g}"
        for kind, run_s, full_s in zip(kinds, pace[1:], FULL[1:], strict=True)
        if run_s != full_s
    ]
    return f"The runs are shortened: {', '.join(changes)}. They meet fewer compactions."


def wait_for_quiet(pids: list[int]) -> None:
    """Wait a while for compactions to end, which would slow down the next system."""

    def quiet() -> bool:
        before_s = cpu_s(pids)
        time.sleep(QUIET_WINDOW_S)
        return cpu_s(pids) - before_s < QUIET_CORES * QUIET_WINDOW_S

    with contextlib.suppress(CommandFailed):
        wait_until(quiet, QUIET_S, lambda: "compactions")
