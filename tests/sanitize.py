"""Tests, simulated seeds and real clusters under ASan and UBSan: the program of `make sanitize`.

Tests kill nodes and expect some to fail, so an exit status does not show a report. Instead each
process writes its report to a file, and any such file fails the run.
"""

import argparse
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[1]
"""The copy of the tree that has the sanitized modules."""
REPORTS: Final = ROOT / "reports"
TESTS: Final = (
    "tests/hot",
    "tests/fuzz",
    # Compiled code that only whole nodes reach in all its states.
    "tests/node/clients/test_riding_reads.py",
    "tests/node/clients/test_fast_path_rights.py",
    "tests/node/clients/test_script_fast_path.py",
    "tests/node/disk/test_prefetching.py",
    "tests/node/events/test_published_transactions.py",
    "tests/node/admission",
    "tests/node/execution",
    "tests/node/relay/test_all_commands.py",
    "tests/node/relay/test_relayed_transactions.py",
    "tests/node/relay/test_script_loop.py",
    "tests/node/shards/test_uncached_reads.py",
    "tests/node/tickets/test_notes.py",
    "tests/node/tickets/test_repeats.py",
    "tests/net/clients/test_threaded_replies.py",
    "tests/net/clients/test_tls_transport.py",
    "tests/net/peers/test_peer_link.py",
    "tests/scripting/test_lua.py",
    "tests/scripting/test_safety.py",
    "tests/shardkv/commands/test_field_expiry.py",
    "tests/shardkv/commands/test_paged_strings.py",
    "tests/shardkv/test_collection_handlers.py",
    "tests/shardkv/test_cursor_view.py",
    "tests/shardkv/test_fast_calls.py",
    "tests/shardkv/test_return_counts.py",
    "tests/shardkv/test_ticket_handlers.py",
    "tests/shardkv/test_tickets.py",
    "tests/storage/test_replica_rows.py",
    "tests/cluster/test_tls.py",
    "tests/cluster/test_stock_commands.py",
    "tests/cluster/test_long_pipelines.py",
    # It bounds the node's memory, of which ASan keeps hundreds of megabytes for its own checks.
    "--deselect=tests/cluster/test_long_pipelines.py::test_many_clients_at_once_take_limited_memory",
    "tests/cluster/test_bad_peers.py",
    "tests/cluster/test_failures.py",
)


def environment(runtimes: Sequence[str], *options: str) -> dict[str, str]:
    """Return the environment for the sanitized modules; `options` are further ones of ASan."""
    # Python frees little at its exit, and tests ask for more memory than there is.
    asan_options = ("detect_leaks=0", "allocator_may_return_null=1", *options)
    return {
        **os.environ,
        # ASan intercepts C++ exceptions, as those of RocksDB, only if their library is loaded.
        "LD_PRELOAD": " ".join([*runtimes, _library("libstdc++.so")]),
        "ASAN_OPTIONS": ":".join(asan_options),
        "PYTHONMALLOC": "malloc",  # Python's own allocator hides the bounds of objects
        "PYTHONPATH": str(ROOT),
        "PYTHONSAFEPATH": "1",
        "ERAFT_IMPL": "cython",
    }


def _library(name: str) -> str:
    return subprocess.check_output(["gcc", f"-print-file-name={name}"], text=True).strip()


def main() -> int:
    parser = argparse.ArgumentParser(prog="make sanitize ARGS=", description=__doc__)
    parser.add_argument("--seed", required=True, help="the first seed of the simulator")
    parser.add_argument("--seeds", required=True, help="how many of each kind")
    options, tests = parser.parse_known_args()
    shutil.rmtree(REPORTS, ignore_errors=True)
    REPORTS.mkdir()
    runtimes = [_library("libasan.so"), _library("libubsan.so")]
    log_path = f"log_path={REPORTS}/process"
    variables = environment(runtimes, log_path, "handle_abort=1")
    # GCC's UBSan writes only to stderr, but its abort makes ASan write a report with the stack.
    # Its log_path replaces that of ASan, so both need the same.
    variables["UBSAN_OPTIONS"] = f"{log_path}:abort_on_error=1"
    simulate = ["tests.sim", "--seed", options.seed, "--seeds", options.seeds, "--jobs", "1"]
    modes = ([], ["--moves"], ["--types"], ["--types", "--moves"], ["--standalone"])
    suite = ["pytest", "-q", "-m", "not timed", *(tests or TESTS)]  # sanitizers slow down code
    failed = [
        " ".join(step)
        for step in (suite, *(simulate + mode for mode in modes))
        if subprocess.call([sys.executable, "-m", *step], cwd=ROOT, env=variables)
    ]
    if subprocess.call([sys.executable, "-m", "tests.sanitize_threads"], cwd=ROOT):
        failed.append("tests.sanitize_threads")
    for report in sorted(REPORTS.iterdir()):
        print(report.read_text(errors="replace"))
        failed.append(str(report))
    print("\n".join(f"FAILED: {it}" for it in failed) or "no failure, and no sanitizer report")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
