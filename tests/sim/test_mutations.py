"""The planted bugs still apply to the code; `make mutations` checks that they are found."""

from dataclasses import replace

import pytest

from tests.sim.attempts import Mode
from tests.sim.mutate import ROOT, Found, Mutation, check_of, described, mutations

MUTATIONS = mutations()


@pytest.mark.slow
@pytest.mark.parametrize("mutation", MUTATIONS.values(), ids=list(MUTATIONS))
def test_a_planted_bug_applies_to_the_code(mutation: Mutation) -> None:
    for path, text in mutation.broken(ROOT).items():
        compile(text, path, "exec")
    if mutation.test:
        path, name = mutation.test.split("::")
        assert f"def {name}(" in (ROOT / path).read_text()


def test_the_list_says_what_a_bug_breaks_and_what_finds_it() -> None:
    bug = Mutation("half_quorum", "Half of the votes win.", "Raft paper, figure 2", (), Mode())
    lines = described(bug, Found(7, 7, "majority of votes")).splitlines()
    assert lines[0] == "half_quorum: Half of the votes win."
    assert lines[1] == ('    breaks Raft paper, figure 2; found by "majority of votes" in seed 7')
    assert described(bug, None).endswith("; no seed has found it")
    assert described(replace(bug, swarm=True), Found(7, 7, "x")).endswith(" in swarm seed 7")
    tested = replace(bug, test="a.py::test_b")
    assert described(tested, None).endswith("; found by a.py::test_b")
    assert described(tested, Found(7, 7, "votes")).endswith('::test_b and by "votes" in seed 7')


def test_the_name_of_a_check_is_taken_from_its_error() -> None:
    assert check_of("Violation: one leader per term: group 1") == "one leader per term"
    assert check_of("InvariantViolation: log: what\nelse") == "eraft's own: log"
    assert check_of("IndexError: entry 3") == "eraft's own: IndexError"
