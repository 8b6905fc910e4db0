"""`python -m bench.move_hash`: the move of a hash of a million fields, under 5,000 HSETs a second.

Three nodes have both groups. The clients overwrite random fields: before the move, and during it.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Sequence
from random import Random

from bench.comparison import exit_code
from bench.goals import Goal
from bench.large_collections import ELEMENTS, KEY, element, fill
from bench.move import LOAD_S, TITLES, MovingSystem, Writing
from bench.programs import say
from bench.systems import alone
from eraft._impl import hashing
from eraft.cli.arguments import positive
from eraft.tools.bench.load_generator import Workload
from eraft.tools.cluster_client import admin
from eraft.tools.terminal.layout import columns

PER_S = 5000
WRITTEN_FIELDS = 200_000
FROZEN_MS, ERRORS = Goal(150), Goal(0)


def field(number: int) -> str:
    return f"field:{number}"


def overwrites(fields: int) -> Workload:
    """Return HSETs of fields that are spread over the whole hash."""
    numbers = Random(1).sample(range(fields), min(fields, WRITTEN_FIELDS))
    heads = [admin.encode("HSET", KEY, field(number), more=1) for number in numbers]
    buckets = len(heads) * [hashing.bucket_of(KEY.encode())]
    return Workload("hset", heads, admin.bulk(element(fields)), buckets)


def measure(system: MovingSystem, fields: int, per_s: int) -> list[str]:
    """Fill the hash, move it under load, and return the report."""
    say(f"writing {fields:,} fields")
    fill(system, "HSET", range(fields), lambda number: (field(number), element(number)))
    addresses, workload = system.addresses(), overwrites(fields)
    with Writing(addresses, workload, per_s) as before:
        time.sleep(LOAD_S * fields / ELEMENTS)
    version, terms = system.version(), system.terms()
    with Writing(addresses, workload, per_s) as during:
        moved_s = system.move(system.OTHER)
    frozen_ms, writes = system.frozen_ms(version)[-1], during.writes()
    errors = sum(writes.errors.values())
    return [
        *columns(TITLES, [before.writes().row("before"), writes.row("during")]),
        f"{fields:,} fields moved in {moved_s:.1f} s; {system.terms() - terms} elections meanwhile",
        f"longest freeze: {frozen_ms} ms (goal {FROZEN_MS.verdict(frozen_ms)})",
        f"errors: {errors} (goal {ERRORS.verdict(errors)})",
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.move_hash", description=__doc__)
    parser.add_argument("--fields", type=positive, default=ELEMENTS, help=f"(default {ELEMENTS})")
    parser.add_argument("--rate", type=positive, default=PER_S, help=f"a second (default {PER_S})")
    args = parser.parse_args(arguments)

    def work() -> None:
        with alone(MovingSystem, None) as system:
            print("\n".join(measure(system, args.fields, args.rate)))

    return exit_code(work)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
