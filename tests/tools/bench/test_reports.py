"""What `eraft bench` and `make bench` say about their figures."""

from xml.etree import ElementTree

import pytest

from bench import __main__ as hot
from eraft.tools.bench import chart, reports


def report(rate_per_s=None, **figures):
    row = {
        "op": "set",
        "operations": 10,
        "ops_per_s": 5.0,
        "zipf": 0,
        "retries": 4,
        "errors": {},
        "p50_ms": 1.0,
        "p99_ms": 2.0,
        "p999_ms": 3.0,
        "nodes_cpu_us_per_op": 10.0,
        "busiest_cpu_us_per_op": 6.0,
        "bench_cpu_share": 0.5,
        "bench_wait_share": 0.1,
        "bench_late_ms": 0.1,
    }
    head = dict.fromkeys(("nodes", "impl", "clients", "pipeline", "keys", "value_bytes"), 1)
    head |= {"nodes_down": [], "keys_deleted": True}
    return {**head, "tls": False, "rate_per_s": rate_per_s, "operations": [row | figures]}


@pytest.mark.parametrize(
    ("figures", "remark"),
    [
        ({"errors": {"TIMEOUT outcome unknown": 2}}, "set: ERROR 2 x TIMEOUT outcome unknown"),
        ({"nodes_cpu_us_per_op": None}, "not all nodes run on this machine"),
        ({"bench_cpu_share": 0.99}, "kept a core busy; the cluster may be faster"),
        ({"bench_wait_share": 0.45}, "waited for a core all the time; the cluster may be faster"),
        ({"rate_per_s": 6}, "the rate of 6 a second was not reached"),
        ({"rate_per_s": 5, "bench_late_ms": 0.5}, "eraft bench itself adds 0.50 ms"),
    ],
)
def test_a_report_says_what_limits_its_figures(figures, remark):
    assert remark in reports.describe(report(**figures))[-1]
    assert reports.remarks(report(rate_per_s=5)) == []


def test_a_run_without_operations_does_not_blame_the_generator():
    assert reports.remarks(report(operations=0, bench_cpu_share=0.99)) == []


def test_a_chart_says_that_a_node_is_down():
    degraded = report() | {"nodes_down": [2]}
    assert "node 2 is down" in reports.draw(degraded)
    assert "node 2 is down" in reports.draw_comparison({"cython": report(), "python": degraded})


@pytest.mark.parametrize(("cpu_us", "result"), [(2.5, "is 4.0 times as fast"), (0, "too short")])
def test_a_comparison_ends_with_the_ratio_of_cpu_times(cpu_us, result):
    both = {"cython": report(nodes_cpu_us_per_op=cpu_us), "python": report()}
    assert result in reports.describe_comparison(both)[-1]
    ElementTree.fromstring(reports.draw_comparison(both))


def test_a_hot_path_is_printed_before_the_next_is_measured(capsys):
    def result(path, impl, median_s, iqr_s):
        stats = {"median": median_s, "iqr": iqr_s}
        return {"group": path, "extra_info": {"impl": impl}, "stats": stats}

    def results():
        yield from (result("a", "python", 9e-6, 0), result("a", "cython", 2e-6, 0))
        assert capsys.readouterr().out.split()[-4:] == ["a", "9.0", "2.0", "4.5"]
        yield from (result("b", "python", 9e-6, 0), result("b", "cython", 2e-6, 1e-6))
        assert capsys.readouterr().out.split() == ["b", "9.0", "2.0", "4.5", "unsteady"]

    assert list(hot.show_hot_paths(results())) == ["a", "b"]


def test_make_bench_ends_with_the_hot_paths_and_a_whole_node():
    sentence, panel = hot.conclusion([2, 50, 10], {"set": 5, "get": 3})
    assert "2.0 to 50 times as fast as in pure Python, and a whole node 3.0 to 5.0" in sentence
    assert [line.count("#") for line in chart.as_text(panel)[1:]] == [1, 5, 3, 2, 10, 50]
