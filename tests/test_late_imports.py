"""Code that runs for long imports everything at its start: an upgrade replaces its files.

tests/cluster/test_replaced_files.py tries that on real processes, with data files too.
"""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

import eraft

PACKAGE = Path(eraft.__file__).parent
SHORT_LIVED = ("cli/", "learn/", "pytest_plugin.py", "tools/demo/", "tools/learn/")
AT_THE_START = {
    ("__init__.py", "__getattr__"),
    ("net/node_ports.py", "__init__"),
    ("net/ports/advertised.py", "is_certified"),  # the certificates have loaded that package
    ("net/server.py", "_start"),
    ("tools/archive/stores/__init__.py", "_bucket"),
    ("tools/dev/image.py", "with_command"),
    ("tools/dev/redis_data.py", "find"),
    ("tools/supervisor/local_cluster/cluster_start.py", "new_cluster_id"),
    ("tools/supervisor/machines/supervisor.py", "__init__"),
}
"""The functions that may import, because a process calls them before it serves."""


def imported_by(function: ast.AST) -> Iterator[str]:
    for node in ast.walk(function):
        if isinstance(node, ast.Import):
            yield from (it.name.partition(".")[0] for it in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield (node.module or "").partition(".")[0]


def test_only_the_functions_of_a_start_import_packages() -> None:
    found = set()
    for path in PACKAGE.rglob("*.py"):
        name, text = str(path.relative_to(PACKAGE)), path.read_text()
        if name.startswith(SHORT_LIVED) or not ("    import " in text or "    from " in text):
            continue
        for node in ast.walk(ast.parse(text)):
            is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            if is_function and set(imported_by(node)) - sys.stdlib_module_names:
                found.add((name, node.name))
    assert found == AT_THE_START
