"""A step of `make release-check` fails if it skips a test that is not on the list."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.allowed_skips import EXIT_STATUS, STEP_VARIABLE, read_list, report_skip
from tests.cli.local import WAIT_S

ROOT = Path(__file__).parents[1]
SAMPLE = """
import pytest

def test_runs(): pass

@pytest.mark.xfail
def test_fails_as_expected():
    assert False
"""
LISTED = 'def test_peer(): pytest.skip("etcd is not installed")'
UNLISTED = {
    "call": 'def test_peer(): pytest.skip("Sidekiq is missing")',
    "marker": '@pytest.mark.skipif(True, reason="Sidekiq is missing")\ndef test_peer(): pass',
    "fixture": '@pytest.fixture\ndef gem(): pytest.skip("Sidekiq is missing")\n'
    "def test_peer(gem): pass",
    "file": 'pytest.skip("Sidekiq is missing", allow_module_level=True)',
}


def write_tests(directory: Path, code: str, name: str = "test_bench_mixes.py") -> None:
    (directory / "tests").mkdir()
    (directory / "tests/test_sample.py").write_text(SAMPLE)
    (directory / "tests" / name).write_text(f"import pytest\n{code}\n")


def run(directory: Path, *command: object, step: str = "") -> subprocess.CompletedProcess[str]:
    variables = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(
        [*map(str, command)],
        cwd=directory,
        env=os.environ | variables | {STEP_VARIABLE: step},
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
    )


def run_pytest(directory: Path, step: str, *options: str) -> subprocess.CompletedProcess[str]:
    plugin = "-p", "tests.allowed_skips"
    return run(directory, sys.executable, "-P", "-m", "pytest", *plugin, *options, step=step)


@pytest.mark.slow
@pytest.mark.parametrize("kind", UNLISTED)
def test_any_kind_of_skip_fails_a_step(tmp_path: Path, kind: str) -> None:
    write_tests(tmp_path, UNLISTED[kind])
    result = run_pytest(tmp_path, "system")
    assert result.returncode == EXIT_STATUS
    assert re.search(r"(?m)^tests/test_bench_mixes.py\S*: Sidekiq is missing$", result.stdout)


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["call", "file"])
def test_a_skip_in_a_worker_of_xdist_fails_a_step(tmp_path: Path, kind: str) -> None:
    write_tests(tmp_path, UNLISTED[kind])
    assert run_pytest(tmp_path, "system", "-p", "xdist.plugin", "-n1").returncode == EXIT_STATUS


@pytest.mark.slow
@pytest.mark.parametrize(
    ("step", "name", "status"),
    [
        ("system", "test_bench_mixes.py", 0),
        ("clients", "test_bench_mixes.py", EXIT_STATUS),
        ("system", "test_other.py", EXIT_STATUS),
        ("", "test_other.py", 0),
    ],
)
def test_an_entry_allows_a_skip_only_in_its_steps_and_tests(tmp_path, step, name, status) -> None:
    write_tests(tmp_path, LISTED, name)
    assert run_pytest(tmp_path, step).returncode == status


@pytest.mark.ci
def test_the_release_check_tells_each_step_to_the_project_s_pytest(tmp_path: Path) -> None:
    """Without `--suite`, pytest skips the tests that download."""
    listing = f"{__file__}::{test_each_entry_names_real_steps_and_tests_and_says_why.__name__}"
    script = f"""
        source {ROOT}/ci/steps.sh
        results=results
        logs=results
        git init --quiet
        unset PYTEST_DISABLE_PLUGIN_AUTOLOAD
        check_lowest() {{
            {sys.executable} -m pytest {ROOT}/tests/test_bench_library.py {listing}
        }}
        run_steps lowest
    """
    result = run(tmp_path, "bash", "-euo", "pipefail", "-c", script)
    assert "1 passed, 1 skipped" in result.stdout
    assert "skips that the step lowest forbids" in result.stdout
    assert (result.returncode, (tmp_path / "results/lowest").read_text()[:6]) == (1, "FAILED")


def test_a_program_that_is_no_pytest_obeys_the_list_too(monkeypatch, capsys) -> None:
    report_skip("go-redis", "go is not installed")
    assert capsys.readouterr().out == "SKIPPED go-redis: go is not installed\n"
    monkeypatch.setenv(STEP_VARIABLE, "bullmq")
    report_skip("tests/clients/suites::bullmq", "ERAFT_BULLMQ_SOURCE names no checkout")
    with pytest.raises(SystemExit, match="bullmq forbids"):
        report_skip("go-redis", "go is not installed")


def test_each_entry_names_real_steps_and_tests_and_says_why() -> None:
    (steps,) = re.findall(r"(?m)^steps=\((.*)\)$", (ROOT / "ci/release_check.sh").read_text())
    for entry in read_list():
        assert {*entry.steps} <= {*steps.split()}
        assert all(any(ROOT.glob(it.partition("::")[0])) for it in entry.tests)
        assert entry.why.endswith(".")
