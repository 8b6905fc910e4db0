"""The planted bugs still apply to the models; `make spec` checks that SPIN finds them."""

import pytest

from tests.spec.__main__ import Bug, specs

pytestmark = pytest.mark.slow


BUGS = [pytest.param(it.model, bug, id=bug.what) for it in specs().values() for bug in it.bugs]


@pytest.mark.parametrize(("model", "bug"), BUGS)
def test_a_planted_bug_applies_to_its_model(model: str, bug: Bug) -> None:
    assert bug.planted(model) != model
