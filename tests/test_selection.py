"""Each test is in exactly one suite, each suite in one tier, and the markers stay true."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.local import WAIT_S
from tests.selection import SUITES

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[1]
SAMPLE = """
import subprocess
import pytest

def install():
    subprocess.run(["true", "npm", "ci"])

@pytest.fixture
def process():
    subprocess.run(["true"])

@pytest.fixture
def redis():
    subprocess.run(["true"])

def test_quick(): pass

def test_unmarked():
    subprocess.run(["true"])

def test_unmarked_fixture(process): pass

def test_shared_fixture(redis): pass

@pytest.mark.slow
def test_marked(process):
    subprocess.run(["true"])

@pytest.mark.slow
def test_unmarked_installer():
    install()

@pytest.mark.downloads
def test_marked_installer():
    install()

@pytest.mark.parametrize("case", [1, 2])
def test_tool(case):
    pytest.skip("spin is not installed")
"""
TIERS = """
import pytest

def test_main(): pass

@pytest.mark.slow
def test_main_slow(): pass

@pytest.mark.parametrize("case", [1, pytest.param(2, marks=pytest.mark.ci)])
def test_case(case): pass

@pytest.mark.timed
@pytest.mark.ci
def test_timed(): pass

@pytest.mark.containers
def test_containers(): pass
"""
MARKED_FILE = """import pytest\npytestmark = [
    pytest.mark.filterwarnings("ignore"),
    pytest.mark.system,
]
open("imported", "w").close()

def test_system(): pass

@pytest.mark.ci
def test_still_system(): pass

@pytest.mark.downloads
def test_downloads(): pass
"""


def run_pytest(directory: Path, *options: str) -> str:
    plugins = ["-p", "tests.selection", "-p", "tests.times"]
    return subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, "-v", *options],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
    ).stdout


def run_sample(directory: Path, *options: str) -> str:
    (directory / "test_sample.py").write_text(SAMPLE)
    return run_pytest(directory, *options)


def test_each_test_is_in_exactly_one_suite(tmp_path: Path) -> None:
    (tmp_path / "test_tiers.py").write_text(TIERS)
    (tmp_path / "test_marked.py").write_text(MARKED_FILE)
    passed, imports = {}, {}
    for suite in SUITES:
        passed[suite] = re.findall(r"::test_(\S+) PASSED", run_pytest(tmp_path, f"--suite={suite}"))
        imports[suite] = (tmp_path / "imported").exists()
    assert passed == {
        "main": ["main", "main_slow", "case[1]"],
        "ci": ["case[2]"],
        "system": ["system", "still_system"],
        "timed": ["timed"],
        "downloads": ["downloads"],
        "containers": ["containers"],
    }
    assert (imports["ci"], imports["system"]) == (False, True)


def suites_of(script: str) -> list[str]:
    """Return the suites that a script of ci/ runs whole."""
    goals = re.findall(r"\bmake (test[\w-]*)(?:; }|$)", (ROOT / script).read_text(), re.MULTILINE)
    variables = {**os.environ, "MAKEFLAGS": ""}
    commands = subprocess.check_output(["make", "-n", *goals], cwd=ROOT, env=variables, text=True)
    return re.findall(r"--suite=(\w+)", commands)


def test_each_suite_is_in_exactly_one_tier() -> None:
    assert suites_of("ci/run.sh") == ["main", "ci"]
    assert sorted(suites_of("ci/release_check.sh")) == sorted({*SUITES} - {"main", "ci"})


def test_a_test_that_starts_a_process_without_its_marker_fails(tmp_path: Path) -> None:
    output = run_sample(tmp_path, "--suite=main", "--suite=downloads")
    assert "test_unmarked FAILED" in output
    assert "test_unmarked_fixture ERROR" in output
    assert "starts `true`, so it needs @pytest.mark.slow" in output
    assert "starts `true npm ci`, so it needs @pytest.mark.downloads" in output
    assert "2 failed, 4 passed, 2 skipped, 1 error" in output


def test_a_run_downloads_nothing_unasked_and_ends_with_the_reasons_of_skips(tmp_path: Path) -> None:
    output = run_sample(tmp_path)
    assert "2 skipped: spin is not installed\n" in output
    assert "1 skipped: installs packages: `make test-clients` runs it\n" in output


def test_the_quick_run_leaves_out_slow_tests(tmp_path: Path) -> None:
    assert "4 deselected" in run_sample(tmp_path, "-m", "not slow")


def test_a_run_keeps_the_time_of_each_test_and_sums_up_each_folder(tmp_path: Path) -> None:
    (tmp_path / "tests/node/disk").mkdir(parents=True)
    (tmp_path / "tests/node/disk/test_tiers.py").write_text(TIERS)
    output = run_pytest(tmp_path, "--suite=main", "--times=kept/times.tsv")
    rows = [it.split("\t") for it in (tmp_path / "kept/times.tsv").read_text().splitlines()]
    names = {test.removeprefix("tests/node/disk/test_tiers.py::test_") for _, test in rows}
    assert names == {"main", "main_slow", "case[1]"}
    (total_s,) = re.findall(r"([\d.]+) s +3 tests  tests/node\n", output)
    assert float(total_s) == pytest.approx(sum(float(seconds) for seconds, _ in rows), abs=0.06)
