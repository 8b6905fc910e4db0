"""`eraft celery-file`."""

import ast
import sys

import pytest

from eraft.cli.main import main


def test_it_prints_a_file_that_needs_only_celery(capsys: pytest.CaptureFixture) -> None:
    assert main(["celery-file"]) == 0
    nodes = list(ast.walk(ast.parse(capsys.readouterr().out)))
    modules = [it.module for it in nodes if isinstance(it, ast.ImportFrom)]
    modules += [name.name for it in nodes if isinstance(it, ast.Import) for name in it.names]
    packages = {it.split(".")[0] for it in modules} - sys.stdlib_module_names
    assert packages == {"celery", "billiard", "kombu", "redis"}  # `celery[redis]` installs these
