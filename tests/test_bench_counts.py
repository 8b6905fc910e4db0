"""`make bench-counts`: callgrind's dumps, the charging of costs, the check, and real runs."""

import re
import shutil
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from bench.counts import callgrind, record, report, saved
from bench.counts.__main__ import main
from bench.counts.callgrind import Context
from bench.counts.charging import Account, charge
from bench.counts.clusters import Cluster
from bench.counts.loads import LOADS, Setup
from bench.counts.meters import Calls, Instructions
from bench.counts.record import Entry, Record
from bench.counts.runs import Case, Run, possible_cases
from bench.programs import BUILD
from eraft._impl import IMPL, TRACED
from eraft.errors import ConfigError
from eraft.tools.failures import CommandFailed

SHELL = "/src/eraft/eraft/net/shell.cpython-311-x86_64-linux-gnu.so"
FLUSH = "__pyx_f_5eraft_3net_5shell_5Shell_flush"
CASE = Case("list", "leader")
DUMP = """\
events: Ir
summary: 42

ob=/lib/a.so
fl=???
fn=outer'main
0 10
cob=/lib/b.so
cfn=inner'outer'main
calls=2 0
0 30
0 2
7

ob=/lib/b.so
fn=inner'outer'main
12 30

totals: 42
"""

needs_valgrind = pytest.mark.skipif(not shutil.which("valgrind"), reason="needs valgrind")
needs_build = pytest.mark.skipif(
    TRACED or IMPL != "cython", reason="only a compiled build without tracing is measured"
)


def account_of(*stack):
    [(account, cost)] = charge({Context(SHELL, stack): 7}).items()
    assert cost == 7
    return account


def counts_of(instructions):
    return {CASE: {Account("net/shell", "Shell.flush", "own"): instructions}}


def test_a_function_does_not_pay_for_those_that_it_calls():
    assert callgrind.read(DUMP.splitlines(keepends=True)) == {
        Context("/lib/a.so", ("outer", "main")): 12,
        Context("/lib/b.so", ("inner", "outer", "main")): 30,
    }


@pytest.mark.parametrize(
    ("symbol", "name"),
    [
        (FLUSH, "Shell.flush"),
        (f"{FLUSH}.constprop.0", "Shell.flush"),
        ("__pyx_pw_5eraft_3net_5shell_5Shell_13flush", "Shell.flush"),
        ("__pyx_pw_5eraft_3net_5shell_5Shell_3set_time", "Shell.set_time"),
        ("__pyx_pw_5eraft_3net_5shell_5Shell_1__init__", "Shell.__init__"),
        ("__pyx_pw_5eraft_3net_5shell_5Shell_8has_work_1__get__", "Shell.has_work"),
        ("__pyx_f_5eraft_3net_5shell_6_Entry__run", "_Entry._run"),
        ("__pyx_f_5eraft_3net_5shell__joined", "_joined"),
        ("__pyx_pw_5eraft_3net_5shell_3get_all", "get_all"),
    ],
)
def test_a_compiled_function_has_its_name_in_the_source(symbol, name):
    assert account_of(symbol) == ("net/shell", name, "own")


@pytest.mark.parametrize(
    ("callees", "cause"),
    [
        (("PyDict_GetItem", "0x1234", "PyObject_GetAttr"), "attributes"),
        (("PyDict_GetItem", "0x1234"), "containers"),
        (("PyObject_GetAttr", "_PyEval_EvalFrameDefault", "PyObject_Vectorcall"), "bytecode"),
        (("luaV_execute", "_PyEval_EvalFrameDefault"), "Lua"),
        (("0x1234",), "other"),
    ],
)
def test_the_runtime_is_charged_to_the_nearest_compiled_caller(callees, cause):
    callers = FLUSH, "_PyEval_EvalFrameDefault", "__pyx_f_5eraft_3net_5shell_5Shell__turn"
    assert account_of(*callees, *callers) == ("net/shell", "Shell.flush", cause)


def test_a_cost_without_a_compiled_caller_is_kept():
    assert account_of("read", "uv__io_poll") == ("-", "-", "uvloop")


def test_a_difference_has_functions_that_are_gone_or_new_and_the_largest_change_first():
    same, gone, new = (Account("a/b", name, "calls") for name in ("same", "gone", "new"))
    lines = [*report.largest({same: 9000, new: 200}, {same: 9000, gone: 1500}, 9)]
    assert [it.strip() for it in lines] == [
        *("by cause", "-1,300  calls", "by module", "-1,300  a/b: calls -1,300"),
        *("by function", "-1,500  b gone: calls -1,500", "+200  b new: calls +200"),
    ]


def test_a_record_keeps_the_median_the_spread_and_the_toolchain(tmp_path):
    entries = record.summarize([counts_of(it) for it in (1040, 990, 1000)])
    Record({"compiler": 'a "cc"'}, entries).write(tmp_path / "file")
    assert Record.read(tmp_path / "file") == Record({"compiler": 'a "cc"'}, {CASE: (1000, 0.05)})


@pytest.mark.parametrize(("spread", "limit"), [(0.001, 1030), (0.05, 1050)])
def test_the_check_fails_above_the_spread_but_not_below_three_percent(spread, limit):
    entries = {CASE: Entry(1000, spread)}
    record.check(counts_of(500), entries)
    record.check(counts_of(limit - 1), entries)
    with pytest.raises(CommandFailed, match=r"list, leader: \d.1% above 1,000"):
        record.check(counts_of(limit + 1), entries)


def test_the_check_fails_for_a_load_that_was_not_recorded():
    with pytest.raises(CommandFailed, match="no earlier count"):
        record.check(counts_of(1), {})


def test_another_toolchain_is_named_with_what_to_do():
    recorded = Record({"python": "3.11", "libc": "2.36"}, {})
    recorded.check_toolchain({"python": "3.11", "libc": "2.36"})
    with pytest.raises(ConfigError, match=r"(?s)python: 3.11, but here 3.13\nC.*--check --against"):
        recorded.check_toolchain({"python": "3.13", "libc": "2.36"})


def test_a_tool_that_was_not_recorded_makes_another_toolchain():
    with pytest.raises(ConfigError, match="lupa: None, but here 2"):
        Record({"python": "3.11"}, {}).check_toolchain({"python": "3.11", "lupa": "2"})


def test_saved_counts_are_compared_and_checked(tmp_path, capsys):
    few, many = str(tmp_path / "few"), str(tmp_path / "many")
    saved.write(Path(few), Instructions.unit, counts_of(1000))
    saved.write(Path(many), Instructions.unit, counts_of(1250))
    assert main(["--check", "--tree", few, "--against", many]) == 0
    assert "1,000 (-20.0%)" in capsys.readouterr().out
    assert main(["--check", "--tree", many, "--against", few]) == 1
    assert main(["--calls", "--tree", many]) == 2
    assert "has no interpreted calls" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("flag", "message"),
    [
        ("--save=absent/file", "no directory absent"),
        ("--save=.", "name a file"),
        ("--tree=absent", "--tree absent: there is no such"),
        ("--against=absent", "--against absent: there is no such"),
        ("--against=calls", "add --calls"),
        ("--against=zero", "not positive"),
        ("--against=text", "has no instructions"),
    ],
)
def test_a_wrong_file_is_refused_before_any_count(tmp_path, monkeypatch, capsys, flag, message):
    monkeypatch.chdir(tmp_path)
    saved.write(Path("calls"), Calls.unit, counts_of(1))
    for name, cost in {"good": 1, "zero": 0, "text": "1"}.items():
        saved.write(Path(name), Instructions.unit, counts_of(cost))
    assert main(["--tree=good", flag]) == 2
    shown, said = capsys.readouterr()
    assert message in said
    assert not shown


@pytest.mark.system
@needs_valgrind
@needs_build
def test_a_comparison_names_its_tree_and_cleans_up_after_a_signal():
    before = {*BUILD.glob("counts-*")}
    command = [sys.executable, "-m", "bench.counts", "--calls", "--roles=alone", "--against=."]
    with subprocess.Popen(command, cwd=BUILD.parent, stderr=subprocess.PIPE, text=True) as process:
        progress = process.stderr.readline()
        made = {*BUILD.glob("counts-*")} - before
        process.send_signal(signal.SIGTERM)
        assert process.stderr.read().endswith("bench: interrupted\n")
    assert progress.startswith(".: counting ")
    assert not all(it.exists() for it in made)  # other tests may be counting too


@pytest.mark.downloads  # The first replay of BullMQ installs the library, for its scripts.
@needs_valgrind
@needs_build
def test_every_load_runs_on_three_nodes_and_meets_no_work_of_earlier_ones():
    cases = possible_cases(LOADS, ["leader", "follower", "front", "behind"])
    counts = Run(sys.executable, Calls()).count(cases)
    assert {case.load for case in counts} == set(LOADS)
    # A count has exactly one tick, and the ticker is interpreted. RQ's last job, which takes a
    # quarter of a tick, may reach into a second one.
    for case, profile in counts.items():
        ticks = profile[Account("net/ticker", "Ticker._tick", "")] / min(profile.values())
        assert ticks in ((1, 2) if case.load == "rq" else (1,)), case
        assert Account("net/ticker", "Ticker._measure", "") not in profile, case
    late = [case for case in cases if case.load == "multi"]
    for case, profile in Run(sys.executable, Calls()).count(late).items():
        assert report.total(profile) == pytest.approx(report.total(counts[case]), abs=0.05), case


SLOW_FLUSHES = """
import hashlib, runpy
from eraft.storage.rocks import RocksStore
flush = RocksStore.flush
RocksStore.flush = lambda store: hashlib.pbkdf2_hmac("sha1", b"", b"", 500_000) and flush(store)
runpy.run_module("eraft", run_name="__main__")
"""


@pytest.mark.system
@needs_valgrind
@needs_build
def test_slow_flushes_do_not_delay_the_election_of_a_counted_group(tmp_path):
    def slowly(_, command):
        return [command[0], "-c", SLOW_FLUSHES, *command[command.index("serve") :]]

    elections = []
    for name, wrap in {"fast": lambda _, command: command, "slow": slowly}.items():
        with closing(Cluster(tmp_path / name, wrap)) as cluster:
            cluster.start_eraft(sys.executable, 3, Setup())
            log = (cluster.servers[0].directory / "log").read_text()
        elections += re.findall(r"T(\S+) INFO group 1: .* won the election", log)
    fast, slow = elections
    assert fast == slow


@pytest.mark.system
@needs_valgrind
@needs_build
def test_a_real_leader_repeats_its_recorded_count_and_fails_a_lower_one(tmp_path, monkeypatch):
    monkeypatch.setattr(record, "FILE", tmp_path / "recorded.toml")
    first = Run(sys.executable, Instructions()).count([CASE])
    instructions = report.total(first[CASE])
    assert (
        sum(it for account, it in first[CASE].items() if account.module == "-") < instructions / 5
    )
    assert any(account.module == "_core/client/resp" for account in first[CASE])

    Record(record.toolchain(), {CASE: Entry(round(instructions / 1.05), 0)}).write(record.FILE)
    assert main(["--check", "--loads=list", "--roles=leader", f"--save={tmp_path}/second"]) == 1
    assert report.spreads([first, saved.read(tmp_path / "second", Instructions.unit)])[CASE] < 0.01
