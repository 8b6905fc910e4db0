"""`make release-check` goes on after a failed step, ends with a table, and resumes."""

import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

STEPS = Path(__file__).parents[1] / "ci/steps.sh"
SCRIPT = f"""
set -euo pipefail
source {STEPS}
results=results
check_first() {{ echo first >>ran; }}
check_second() {{ echo second >>ran; [ ! -e stop ] || kill -INT 0; cat mended; echo rest >>ran; }}
check_third() {{ echo third >>ran; }}
run_steps "$@" first second third
"""


def run(directory: Path, *options: str) -> tuple[int, list[str], list[str]]:
    """Return the exit status, what the steps have done, and the results in the table."""
    ran = directory / "ran"
    ran.write_text("")
    command = ["env", "--default-signal=INT", "bash", "-c", SCRIPT, "check", *options]
    done = subprocess.run(
        command, cwd=directory, capture_output=True, text=True, check=False, start_new_session=True
    )
    rows = done.stdout.partition("seconds  commit\n")[2].splitlines()[:3]
    return done.returncode, ran.read_text().split(), [it[13:25].strip() for it in rows]


def test_a_failed_step_ends_itself_and_is_the_only_one_to_be_resumed(tmp_path: Path) -> None:
    assert run(tmp_path) == (1, ["first", "second", "third"], ["passed", "FAILED", "passed"])
    assert "mended: No such file" in (tmp_path / "results/second.log").read_text()
    (tmp_path / "mended").touch()
    assert run(tmp_path, "--resume") == (0, ["second", "rest"], ["passed"] * 3)
    assert run(tmp_path) == (0, ["first", "second", "rest", "third"], ["passed"] * 3)


def test_an_interrupted_run_resumes_where_it_stopped(tmp_path: Path) -> None:
    (tmp_path / "mended").touch()
    assert run(tmp_path)[0] == 0
    (tmp_path / "stop").touch()
    assert run(tmp_path) == (130, ["first", "second"], ["passed", "interrupted", "not run"])
    (tmp_path / "stop").unlink()
    assert run(tmp_path, "--resume") == (0, ["second", "rest", "third"], ["passed"] * 3)


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
def test_the_results_of_another_commit_are_not_resumed(tmp_path: Path) -> None:
    (tmp_path / "mended").touch()
    git = ["git", "-C", tmp_path, "-c", "user.name=Tester", "-c", "user.email=tester@example.com"]
    subprocess.run([*git, "init"], check=True)
    for message in ("old", "new"):
        subprocess.run(
            [*git, "commit", "--allow-empty", "--no-gpg-sign", "-m", message], check=True
        )
        assert run(tmp_path, "--resume")[:2] == (0, ["first", "second", "rest", "third"])
        assert run(tmp_path, "--resume")[:2] == (0, [])
