"""The C variables that stand for limits and features."""

import re
from importlib import import_module
from pathlib import Path

import pytest

import eraft
from eraft import features, limits
from eraft.node.turn import Turn

SOURCE = Path(eraft.__file__).with_name("_core") / "constants.pxd"
DECLARED = [
    (kind, name)
    for kind, names in re.findall(r"^cdef (\w+) (.*)", SOURCE.read_text(), re.MULTILINE)
    for name in names.split(", ")
]


def test_each_has_one_value_of_its_type():
    """A misspelled one would be 0."""
    assert len(DECLARED) > 50
    for kind, name in DECLARED:
        (value,) = (getattr(it, name) for it in (limits, features) if hasattr(it, name))
        assert type(value) is int or kind == "double", name


@pytest.mark.skipif(eraft.IMPL != "cython", reason="they exist only in compiled code")
def test_the_import_puts_each_into_its_c_variable():
    in_python = vars(import_module("eraft._core.constants"))
    assert "TICK_S" in in_python
    assert not [name for _, name in DECLARED if name in in_python]


def test_compiled_code_follows_a_limit_that_a_test_changes(monkeypatch):
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 7)
    assert Turn(0, 0.0).read_budget.left_bytes == 7
    monkeypatch.undo()
    assert Turn(0, 0.0).read_budget.left_bytes == limits.READ_WORK_BYTES > 7
