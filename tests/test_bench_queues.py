"""The job queues, the steady loads and the search for cliffs of `make bench-redis`."""

import argparse
from collections.abc import Iterator
from dataclasses import replace

import pytest

from bench import cliffs, forms, library_commands, queue_rounds, queues, steady
from bench.cliffs import Sample
from bench.comparison import running
from bench.part_rounds import REPLICAS
from bench.queues import LEADER_US, MAIN_US, MEDIAN_MS, RATE, SERVERS_US
from bench.standalone import Standalone
from eraft._impl import IMPL, TRACED
from eraft.tools.bench.jobs import JOBS

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def eraft(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Standalone]:
    if TRACED or IMPL != "cython":
        pytest.skip("only a compiled build without tracing is measured")
    cluster = Standalone()
    with running([cluster], str(tmp_path_factory.mktemp("bench"))):
        yield cluster


def titles(text: str) -> list[str]:
    return [form.title for spec in forms.named(text) for form in forms.forms_of(spec)]


def test_each_command_on_keys_has_a_form_without_an_error(eraft: Standalone) -> None:
    with cliffs.connect(eraft) as connection:
        refused = [
            spec.name
            for spec in forms.declared()
            if all(cliffs.refusal(connection, form) for form in forms.forms_of(spec))
        ]
    assert not refused, "give them their values in bench/forms.py"
    assert {b"GET", b"EVAL", b"XGROUP|CREATE"} <= {spec.name for spec in forms.declared()}


def test_a_command_has_forms_with_options_counts_and_long_lists() -> None:
    assert titles("rpop,sinterc*") == [
        *("RPOP key", "RPOP key count"),
        *("SINTERCARD numkeys key", "SINTERCARD numkeys key key"),
        *("SINTERCARD numkeys key (35 arguments)", "SINTERCARD numkeys key LIMIT limit"),
    ]
    assert len(set(titles("*"))) == len(titles("*"))
    assert "XINFO GROUPS key" in titles("xinfo")
    with pytest.raises(argparse.ArgumentTypeError, match="no command on keys like 'PING'"):
        titles("get,ping")


@pytest.mark.parametrize(
    ("multiple", "of_redis", "count"), [(4, 4, 1), (4, 2, 0), (2, 4, 0), (4, None, 1)]
)
def test_a_cliff_is_beyond_both_bounds(multiple: float, of_redis: float | None, count: int) -> None:
    summary, *listed = cliffs.report({"GET key": Sample(1, 1, multiple, of_redis)})
    assert summary.startswith(f"{count} of 1 forms")
    assert len(listed) == count


def test_a_form_is_measured(eraft: Standalone) -> None:
    (form,) = forms.forms_of(*forms.named("rename"))
    assert cliffs.run(eraft, form, 16).cpu_us_per_op > 0


def test_a_worker_acknowledges_the_entry_that_it_got(eraft: Standalone) -> None:
    stats = queues.measure_jobs(JOBS["stream"], 1, eraft, 0)
    assert 0 < stats[LEADER_US] < stats[SERVERS_US]
    with cliffs.connect(eraft) as connection:
        # The first job has ended, and the last one may be under way.
        assert connection.call("XPENDING", "{bench}:stream", "workers")[0] <= 1


@pytest.mark.parametrize("name", ["queue-mixed", "queue-set"])
def test_the_main_thread_is_a_part_of_the_leader(eraft: Standalone, name: str) -> None:
    stats = queue_rounds.LOADS[name].measure(eraft, 0.5)
    assert 0 < stats[MAIN_US] < stats[LEADER_US]


def test_a_load_has_its_median_latency(eraft: Standalone) -> None:
    assert queue_rounds.LOADS["queue-get"].measure(eraft, 0)[MEDIAN_MS] > 0


@pytest.mark.downloads
def test_each_worker_of_a_library_has_a_producer_with_its_share(eraft: Standalone) -> None:
    with cliffs.connect(eraft) as connection:
        connection.call("FLUSHALL")
        stats = queues.measure_application("celery", 2, 10, eraft, 1)
        results = connection.call("KEYS", "celery-task-meta-*")
    assert len(results) == 2 * queues.WARM_UP_JOBS + 10
    assert 0 < stats[LEADER_US] < stats[SERVERS_US]


@pytest.mark.usefixtures("eraft")
@pytest.mark.parametrize("name", ["steady-jobs", "steady-sets"])
def test_a_steady_load_has_latencies_and_the_figures_of_each_system(name, tmp_path) -> None:
    found = steady.compare(name, lambda: [Standalone(), REPLICAS()], 1, str(tmp_path), quick=True)
    for system in "eraft", "replicas":
        assert 0 < found["p50 ms"][system][0] <= found["p99"][system][0]
    assert [*found["RocksDB's bytes per byte"]] == ["eraft"]
    assert [*found["replicas' lag, MiB"]] == ["replicas"]


@pytest.mark.parametrize(
    ("command", "options"),
    [("set k v px 5 nx", {"SET", "NX", "PX"}), ("xgroup destroy k g", {"XGROUP", "DESTROY"})],
)
def test_a_recorded_command_is_measured_in_a_form_with_its_options(command, options) -> None:
    title = library_commands.form_of(command.split()).title
    assert command.split()[0].upper() in title
    assert {*filter(str.isupper, title.split())} <= options
    assert len([*filter(str.isupper, title.split())]) > 1
    assert library_commands.form_of(["ping"]) is None


def test_valkey_waits_behind_each_write() -> None:
    job = replace(JOBS["list"], first="POP", then="ACK", push="PUSH")
    assert queues.requests(job, "eraft") == ("1 POP", "then ACK", "1 PUSH")
    assert all(it.endswith("| WAITAOF 1 1 0") for it in queues.requests(job, queues.VALKEY))
    assert queues.requests(queues.GET, queues.VALKEY) == ("1 GET KEY",)


def test_the_table_of_a_load_has_ratios_within_rounds_and_goals() -> None:
    stores = [*queue_rounds.erafts("python"), REPLICAS()]
    rates = [45.0, 90.0, 450.0], [45.0, 45.0, 450.0], [15.0] * 3, [45.0] * 3, [100.0, 100.0, 1000.0]
    found = {
        RATE: {store.name: it for store, it in zip(stores, rates, strict=True)},
        LEADER_US: {store.name: [40.0 if "older" in store.name else 20.0] * 3 for store in stores},
    }
    _, leader, relayed, *_ = queue_rounds.table(queue_rounds.LOADS["queue-stream"], found, stores)
    assert leader.split() == ["eraft", "90", "20", "0.45", "6.00", "0.50", ">=", "0.55", "MISSED"]
    assert relayed.split()[3:] == ["45", "20", "0.45", "1.00", "0.50", ">=", "0.44"]


def test_a_main_thread_is_compared_with_the_older_one_in_its_place_and_with_redis() -> None:
    stores = [*queue_rounds.erafts("python"), REPLICAS()]
    costs = {store.name: [it] for store, it in zip(stores, (12, 6, 20, 8, 4), strict=True)}
    same = {store.name: [1.0] for store in stores}
    found = {RATE: same, LEADER_US: same, MAIN_US: costs}
    _, leader, relayed, *_ = queue_rounds.table(queue_rounds.LOADS["queue-set"], found, stores)
    assert leader.split()[-2:] == ["0.60", "3.00"]
    assert relayed.split()[-2:] == ["0.75", "1.50"]
