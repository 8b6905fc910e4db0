"""Small limits, so that a few cheap commands reach them.

Compiled modules and error texts copy limits when they are imported. So `install` has to be called
before anything else of eraft is imported, and each seed needs a process of its own.
"""

import ast
import re
import sys
from contextlib import suppress
from pathlib import Path

from eraft import limits
from tests.sim.portable_random import PortableRandom

SCALES = ((128, 1), (256, 1), (256, 1), (32, 2), (32, 4))
"""All large sizes of the data path are divided by the first number, and the ceilings of values and
replies by the second one too. Then fewer commands of one batch reach those."""
LARGE_BYTES = 64 * limits.KIB
ROW_BYTES = (limits.PAGE_BYTES * 9 // 8, limits.PAGE_BYTES * 3 // 2)
"""For the sizes that tell small values from large ones. The root of a tree, which is a page
with a header, has to remain small."""
OFF_THE_PATH = re.compile(
    "DISK|TABLE|ADMIN|CACHE_|SEGMENT|RETENTION|SCRIPT|NODE_|GATHERED|BUDGET|USER|LIBRARIES|MACHINE"
    "|RDB|ARCHIVE|JOB|TLS|DISCARDED|OWN_PAGES|GARBAGE|LINGER|CLIENT_MEMORY|LOG_TAIL|META_|CONF_"
    "|HANDSHAKE|WEB_|ANONYMOUS|WORK_|APPLY_SLICE|SPILL|OBJECT_"
)
"""Sizes that are not scaled. Any other one is, so a new limit takes part without being named."""
SCALED_COUNTS = ("TRANSACTION_COMMANDS",)
"""Counts that bound a size."""
PACES = (
    *("APPLY_WORK_BYTES", "READ_WORK_BYTES", "ANSWER_WORK_BYTES", "TRANSACTION_WORK_BYTES"),
    *("RELAY_CHECKED_ARGS", "RELAY_INSPECTIONS", "PARSED_INSPECTIONS", "READS_BEFORE_WRITE"),
    *("CLIENT_PENDING_REPLIES", "REMOVED_AT_ONCE", "SORTED_AT_ONCE", "LONG_READS", "TRIAL_SLICES"),
    *("MOVE_PAGE_ROWS", "SLICE_ROWS", "WRITE_TICK_ROWS", "WRITE_BEHIND_TICKS", "BUSY_PAGES"),
)
"""Limits that divide work into steps."""
CPU_TIMES = ("SCRIPT_TIME_S", "SCRIPT_COMPILE_S", "TURN_SCRIPTS_S", "TRANSACTION_SCRIPTS_S")
CPU_TIMES += ("LONG_SCRIPT_S", "LONG_SLICE_S")
"""These read a real clock. A seed that reached one could not be repeated."""
NEVER_S = 1000.0
DRAWS = 100

_REAL = {name: value for name, value in vars(limits).items() if name.isupper()}
_STATEMENTS = ast.parse(Path(limits.__file__).read_text()).body
_FORMULAS = {it.targets[0].id: it.value for it in _STATEMENTS if isinstance(it, ast.Assign)}
_SIZES = [it for it in _REAL if it.endswith("_BYTES") and not OFF_THE_PATH.search(it)]
_CEILINGS = [it for it in _SIZES if 8 <= _REAL[it] / limits.MIB <= 32 or it == "ENTRY_REPLY_BYTES"]


def install(rng: PortableRandom) -> str:
    """Draw limits that keep each relation that `limits.py` asserts. Return their description."""
    assert "eraft._impl" not in sys.modules, "some modules have copied the real limits"
    for _ in range(DRAWS):
        (scale, lowering), row_bytes = rng.choice(SCALES), rng.within(ROW_BYTES)
        drawn = _draw_divisors(rng)
        divisors = {it: lowering for it in (*_CEILINGS, *SCALED_COUNTS) if not _is_derived(it)}
        divisors |= {name: divisors.get(name, 1) * it for name, it in drawn.items()}
        with suppress(AssertionError):
            vars(limits).update(_evaluate(scale, row_bytes, divisors))
            break
    else:
        raise AssertionError("no draw keeps the relations of limits.py: see SCALED_COUNTS")
    vars(limits).update(dict.fromkeys(CPU_TIMES, NEVER_S))
    from eraft.node.relay import relay_queue

    relay_queue.RELAY_SLOW_COMMAND_BYTES //= scale  # or a batch would have room for no crowd
    further = (f"{name}={getattr(limits, name)}" for name in ("CACHED_ROW_BYTES", *drawn))
    return ", ".join((f"sizes / {scale}", f"ceilings / {scale * lowering}", *further))


def boundaries() -> list[int]:
    """Return the values of the sizes that were shrunk, each as often as a limit has it."""
    return sorted(getattr(limits, it) for it in _SIZES if _REAL[it] >= _REAL["CACHED_ROW_BYTES"])


def _draw_divisors(rng: PortableRandom) -> dict[str, int]:
    """Choose a few limits that shrink out of proportion."""
    free = [it for it in _SIZES if _REAL[it] >= limits.MIB and not _is_derived(it)]
    sizes = {it: rng.choice((2, 4)) for it in rng.sample(free, rng.randint(0, 4))}
    return sizes | {it: rng.choice((8, 64)) for it in rng.sample(PACES, rng.randint(0, 4))}


def _is_derived(name: str) -> bool:
    names = {it.id for it in ast.walk(_FORMULAS[name]) if isinstance(it, ast.Name)}
    return bool(names - {"KIB", "MIB"})


def _evaluate(scale: int, row_bytes: int, divisors: dict[str, int]) -> dict[str, float]:
    """Run `limits.py` with smaller units. Derived limits follow; AssertionError as in that file."""
    values: dict[str, float] = {}
    units = {"KIB": limits.KIB // scale, "MIB": limits.MIB // scale}
    for name, formula in _FORMULAS.items():
        is_scaled = name in _SIZES and _REAL[name] >= LARGE_BYTES
        value = eval(ast.unparse(formula), {}, values | units if is_scaled else values)
        if name in _SIZES and _REAL[name] == _REAL["CACHED_ROW_BYTES"]:
            value = row_bytes
        elif name == "CHEAP_WRITE_BYTES":
            value = row_bytes * _REAL[name] // _REAL["CACHED_ROW_BYTES"]
        elif name in SCALED_COUNTS:
            value //= scale
        values[name] = max(value // divisors[name], 1) if name in divisors else value
    relations = [it for it in _STATEMENTS if isinstance(it, ast.Assert)]
    exec(compile(ast.Module(relations, []), limits.__file__, "exec"), {}, values)
    return values
