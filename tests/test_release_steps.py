"""`make release-check` runs the steps that have no valid result, and first names what they lack.

The tests run its machinery on three small steps, in a repository of their own.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not shutil.which("git"), reason="needs git")]

ROOT = Path(__file__).parents[1]
ALL = ["first", "second", "third"]
SCRIPT = f"""
set -euo pipefail
fail() {{ echo "$*" >&2 && exit 1; }}
source {ROOT}/ci/steps.sh
source {ROOT}/ci/needs.sh
results=results
logs=ignored/logs
steps=(first second third)
unread=([first]="*.md ERAFT_SOURCE")
downloading=third
prepare() {{ check_needs "$@"; }}
check_first() {{ echo first >>ignored/ran; }}
check_second() {{ echo second >>ignored/ran; eval "${{SECOND:-}}"; }}
check_third() {{ echo third >>ignored/ran; }}
eval "${{SETUP:-}}"
main "$@"
"""
DAY_S = 86400


class Run(NamedTuple):
    status: int
    ran: list[str]
    results: list[str]
    """Those in the table."""
    output: str


class Project:
    def __init__(self, path: Path) -> None:
        self.path = path
        (path / "ignored").mkdir()
        self.write(".gitignore", "ignored/")
        self.write("code.py", "old")
        self.write("page.md", "old")
        self.shell("git init && git add . && git commit -m first")

    def write(self, name: str, text: str) -> None:
        (self.path / name).write_text(text)
        os.utime(self.path / name, (0, 0))  # so that a step's write shows with any clock

    def shell(self, script: str, *words: str, **variables: str) -> subprocess.CompletedProcess:
        people = {
            f"GIT_{role}_{part}": "tester"
            for role in ("AUTHOR", "COMMITTER")
            for part in ("NAME", "EMAIL")
        }
        return subprocess.run(
            ["env", "--default-signal=INT", "bash", "-c", script, "check", *words],
            cwd=self.path,
            env={"PATH": os.defpath, **people, **variables},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            start_new_session=True,
        )

    def run(self, *words: str, **variables: str) -> Run:
        self.write("ignored/ran", "")
        done = self.shell(SCRIPT, *words, **variables)
        rows = re.findall(r"(?m)^(?:first|second|third) +(not run|\w+)", done.stdout)
        ran = (self.path / "ignored/ran").read_text().split()
        return Run(done.returncode, ran, rows, done.stdout)


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


def test_a_failed_step_ends_itself_and_is_the_only_one_to_run_again(project: Project) -> None:
    failing = "cat mended; echo rest >>ignored/ran"
    assert project.run(SECOND=failing)[:3] == (1, ALL, ["passed", "FAILED", "passed"])
    assert "mended: No such file" in (project.path / "ignored/logs/second.log").read_text()
    assert project.run("--resume")[:3] == (0, ["second"], ["passed"] * 3)
    assert project.run()[:3] == (0, [], ["passed"] * 3)


@pytest.mark.system
def test_an_interrupted_fresh_run_resumes_where_it_stopped(project: Project) -> None:
    project.run()
    stopped = project.run("--fresh", SECOND="kill -INT 0")
    assert stopped[:3] == (130, ["first", "second"], ["passed", "interrupted", "not run"])
    assert project.run()[:2] == (0, ["second", "third"])


def test_the_status_shows_the_table_and_runs_nothing(project: Project) -> None:
    project.run("first")
    shown = project.run("--status", "--fresh")
    assert shown[:3] == (1, [], ["passed", "not run", "not run"])
    assert re.search(r"first +passed +\d+  \d{4}-\d\d-\d\d \d\d:\d\d  [0-9a-f]{7}", shown.output)
    assert project.run("--status", "first").status == 0
    assert "there is no step 'fourth'" in project.run("fourth").output


@pytest.mark.system
def test_a_step_stays_valid_through_commits_and_changes_that_it_does_not_read(project) -> None:
    project.write("new.py", "")
    project.run()
    project.write("ignored/built.so", "")
    assert project.shell("git add new.py && git commit -m second").returncode == 0
    assert project.run(ERAFT_TEST_PORTS="1-2")[:2] == (0, [])
    project.write("page.md", "new")
    assert project.run(ERAFT_SOURCE="elsewhere")[:2] == (0, ["second", "third"])


@pytest.mark.system
def test_a_clone_goes_on_from_the_committed_results(project: Project) -> None:
    project.run("first", "second")
    cloning = "git add results && git commit -m results && git clone . ignored/clone"
    assert project.shell(f"{cloning} && mkdir ignored/clone/ignored").returncode == 0
    project.path /= "ignored/clone"
    assert project.run()[:3] == (0, ["third"], ["passed"] * 3)
    assert "dirty" not in project.run("--fresh", "second", "third").output
    project.write("code.py", "new")
    shown = project.run("--status")
    assert shown.results == ["outdated"] * 3
    assert re.search(r"first .* changed: a file since that commit", shown.output)
    assert re.search(r"second .* changed: code.py", shown.output)
    assert "-dirty" in project.run("first").output


@pytest.mark.system
@pytest.mark.parametrize(
    ("change", "named"),
    [
        ("echo new >code.py", "code.py"),
        ("echo new >code.py && git commit -am second", "code.py"),
        ("git update-index --assume-unchanged code.py && echo new >code.py", "code.py"),
        ("chmod +x code.py", "code.py"),
        ("mv code.py 'other name.py'", "code.py and 1 more"),
        ("echo new.py >.git/info/exclude && touch new.py", "new.py"),
        ("export ERAFT_IMPL=python", "the variable ERAFT_IMPL"),
        ("export ARGS=-x", "the variable ARGS"),
        ("check_first() { true; }", "the definition of the step"),
        ("PYTHON=echo", "the version of Python"),
        ("echo passed 1 abc 1 >results/first", "its inputs are unknown"),
    ],
)
def test_a_changed_input_outdates_a_result(project: Project, change: str, named: str) -> None:
    assert project.run("first").status == 0
    shown = project.run("--status", "first", SETUP=change)
    assert (shown.status, shown.results) == (1, ["outdated"])
    assert shown.output.endswith(f" {named}\n")


@pytest.mark.system
@pytest.mark.parametrize("change", ["echo new >code.py", "printf old >code.py"])
def test_a_step_does_not_pass_if_an_input_is_written_while_it_runs(project, change: str) -> None:
    disturbed = project.run("second", SECOND=change)
    assert disturbed[:3] == (1, ["second"], ["outdated"])
    assert "changed during the run: code.py" in disturbed.output
    project.write("code.py", "old")
    assert project.run("second")[:2] == (0, ["second"])


@pytest.mark.system
def test_only_the_result_of_a_step_that_downloads_expires(project: Project) -> None:
    project.run()
    for days, ran in ((6, []), (2, ["third"])):
        for name in ALL:
            *head, began, digest = (project.path / "results" / name).read_text().split()
            earlier = str(int(began) - days * DAY_S)
            project.write(f"results/{name}", " ".join([*head, earlier, digest]) + "\n")
        assert project.run()[:2] == (0, ran)


@pytest.mark.system
def test_all_that_is_missing_is_named_before_any_step_starts(project: Project) -> None:
    project.run("first")
    setup = """
        needs=([first]=maven [second]="disk history bullmq" [third]="disk go")
        has() { false; }
        go() { echo go version go1.19.8 linux/amd64; }
        FREE_DISK_GIB=1000000000
        mkdir -p tests/compat/releases && touch tests/compat/releases/0123abc.jsonl
        unread[first]+=" tests ERAFT_BULLMQ_SOURCE"
    """
    refused = project.run(SETUP=setup, ERAFT_BULLMQ_SOURCE="none")
    assert (refused.status, refused.ran) == (1, [])
    for named in (
        "release 0123abc",
        "yarn install",
        "go 1.21",
        "disk space",
        "steps: second third",
    ):
        assert named in refused.output
    assert "Maven" not in refused.output, "the first step is valid, and needs nothing"
    assert "Maven" in project.run("--fresh", SETUP=setup).output
    assert project.run("--status", "first", SETUP=setup).status == 0


def test_each_real_step_declares_its_needs_and_inputs() -> None:
    listing = """
        source <(sed '/^main /d' ci/release_check.sh)
        echo "${steps[*]}"; echo "${!needs[*]}"; echo "${!unread[*]}"; echo "$downloading"
        echo "${needs[*]}"; compgen -A function | xargs
    """
    words = ["bash", "-c", listing, str(ROOT / "ci/release_check.sh")]
    lines = subprocess.check_output(words, cwd=ROOT, text=True).splitlines()
    steps, with_needs, with_inputs, downloading, needs, functions = ({*it.split()} for it in lines)
    assert downloading <= steps == with_needs == with_inputs
    assert {f"check_{it}" for it in steps} | {f"lacks_{it}" for it in needs} <= functions
