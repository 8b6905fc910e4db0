"""Tests import no other tests: shared helpers live in modules of their own."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
TESTS = {path.stem for folder in ("tests", "bench") for path in (ROOT / folder).rglob("test_*.py")}


def imported_tests(source: str) -> set[str]:
    """Return the names of the test modules that a source imports."""
    names: set[str] = set()
    if not re.search(r"(?<!def )\btest_", source):
        return names  # parsing every file takes seconds
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import | ast.ImportFrom):
            for alias in node.names:
                names.update(f"{getattr(node, 'module', '')}.{alias.name}".split("."))
    return names & TESTS


@pytest.mark.slow
def test_no_file_imports_a_test() -> None:
    found = {
        str(path.relative_to(ROOT)): names
        for folder in ("tests", "bench")
        for path in (ROOT / folder).rglob("*.py")
        if (names := imported_tests(path.read_text()))
    }
    assert not found, "move the shared names into a module of their own"


@pytest.mark.parametrize(
    "source",
    [
        "from tests.test_layers import RANK",
        "from tests import test_layers",
        "from tests import (\n    guard,\n    test_layers,\n)",
        "from .test_layers import RANK",
        "def f():\n    import tests.test_layers as layers",
    ],
)
def test_an_import_of_a_test_is_found(source: str) -> None:
    assert imported_tests(source) == {"test_layers"}
