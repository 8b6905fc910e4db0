"""The recipes of docs/library work as they are written."""

import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.clients.library import Missing, install_packages
from tests.examples.pages import follow, install_examples, page

pytestmark = pytest.mark.system


WITH_MEMBER, BY_HAND = page("members.md").split("## Set up a cluster by hand")
needs_curl = pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")


def first_lines(path, program, is_wanted):
    """Run three members of an example, and return the first line of each that is wanted."""
    install_examples(path)
    with ExitStack() as stack:
        members = []
        for node_id in "123":
            command = [sys.executable, f"examples/{program}", node_id]
            member = subprocess.Popen(command, cwd=path, stdout=subprocess.PIPE, text=True)
            members.append(stack.enter_context(member))
            stack.callback(member.kill)
        return [next(filter(is_wanted, map(str.strip, it.stdout))) for it in members]


@pytest.mark.parametrize("program", ["locked_dict.py", "hello.py"])
def test_a_first_program_counts_on_every_member(tmp_path, program):
    assert len({*first_lines(tmp_path, program, str.isdigit)}) == 3


def test_the_bank_pays_once_when_three_deposits_are_enough(tmp_path):
    lines = first_lines(tmp_path, "bank.py", lambda it: it.startswith("bob"))
    assert {"bob has 25"} <= {*lines} <= {"bob has 0", "bob has 25"}


@needs_curl
def test_members_are_replaced_twice_added_and_removed(tmp_path):
    follow(WITH_MEMBER, tmp_path, then="wait $!")  # SIGTERM ends the last one with status 0


def test_members_that_were_set_up_by_hand_are_replaced_twice(tmp_path):
    follow(BY_HAND, tmp_path)


@needs_curl
@pytest.mark.downloads
def test_the_scheduler_survives_a_kill_and_uvicorn_ends_on_sigterm(tmp_path):
    try:
        packages = install_packages("fastapi_libraries")
    except Missing as why:
        pytest.skip(str(why))
    follow(page("programs.md"), tmp_path, then="wait", packages=packages)
    logs = [(tmp_path / f"n{node_id}.log").read_text() for node_id in (1, 2, 3)]
    for log in logs[1:]:
        assert log.index("eraft:stopped") < log.index("Application shutdown complete")
