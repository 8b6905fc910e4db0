"""The rules of the architecture: imports point downwards only, and deciding code has no I/O."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import eraft

PACKAGE = Path(eraft.__file__).parent

# From top to bottom; names in one tuple may import each other. A package stands for all of its
# modules that are not named themselves.
LAYERS: tuple[tuple[str, ...], ...] = (
    ("__main__",),
    ("pytest_plugin",),
    ("cli",),
    ("tools.learn",),
    ("tools.demo",),
    ("tools.bench",),
    ("tools.dev",),
    ("tools.importer",),
    ("tools.archive",),
    ("tools.backup",),
    ("tools.recovery",),
    ("tools.log_reader",),
    ("tools.supervisor",),
    ("tools.certificates",),
    ("tools.cluster_client",),
    ("tools.settings",),
    ("tools.terminal",),
    ("tools.files",),
    ("tools",),
    ("client",),
    ("learn",),
    ("objects",),
    ("host",),
    ("net",),
    ("node.admin",),
    ("node.monitoring",),
    ("node.inbound", "node.thawing"),
    ("node.assembly",),
    ("node.replica_events", "node.cluster_events"),
    ("node.node",),
    ("node.ticking",),
    ("node.placement",),
    ("node.moves",),
    ("node.clients.command_handlers", "node.clients.shortcuts"),  # the tables of dispatch
    ("node.clients.cluster",),
    ("node.clients", "node.legacy"),
    ("node.relay_leader",),
    ("node.execution",),
    ("node.legacy.probes", "node.legacy.cached_replies"),
    ("node.admission",),
    ("node.tickets",),
    ("node.relay",),
    ("node.commands",),
    ("node.scripts",),
    ("node.events.tracking",),
    ("node.events",),
    ("node.table",),
    ("node.routing",),
    ("node.shards", "node.admission.expensive_writes", "node.sizes"),  # each replica owns these
    ("node.admission.cost", "node.admission.full_disks"),
    ("node.replica.snapshots",),
    ("node.replica",),
    ("node.disk",),
    ("node.peers",),
    ("node.session",),
    ("node.auth",),
    ("node",),
    ("scripting",),
    ("jobs",),
    ("shardkv",),
    ("diagnosis",),
    ("metaserver",),
    ("raft",),
    ("storage",),
    ("", "_impl"),  # "" is eraft/__init__.py, which only chooses
    ("_sources",),
    ("_core",),
    ("_pure",),
    ("_shared",),
    ("schema",),
    ("databases",),
    ("quoting",),
    ("errors",),
    ("limits",),
    ("features",),
    ("types",),
    ("fast_syntax",),
)
RANK = {name: len(LAYERS) - n for n, names in enumerate(LAYERS) for name in names}
PACKAGES = {name.split(".")[0] for name in RANK}
LEAVES = {"errors", "features", "limits", "fast_syntax"}


# Packages that only decide. They get files, sockets, threads, randomness and time as arguments.
DECIDING = {"learn", "node", "diagnosis", "jobs", "scripting", "shardkv", "metaserver", "raft"}
WITH_IO = {"net", "host", "objects", "cli", "tools", "client"}
SIMULATED_TOOLS = ("tools.archive.recording", "tools.archive.replaying")
SHELL_MODULES = {"asyncio", "uvloop", "time", "threading", "socket", "selectors", "select"}
IO_MODULES = SHELL_MODULES | {
    "_thread",
    "concurrent",
    "datetime",
    "io",
    "multiprocessing",
    "os",
    "pathlib",
    "queue",
    "secrets",
    "shutil",
    "signal",
    "subprocess",
    "tempfile",
    "uuid",
}
# The log writer is a thread in both implementations, and the shell tells the time. What scripts
# cost is measured where they run.
ALLOWED = {
    *(
        ("_pure.log.wal_writer", "threading"),
        ("_core.log.wal_writer", "threading"),
        ("_pure.log.wal_writer", "time"),
        ("_pure.log.wal_writer", "socket"),
        ("_pure.log.wal_writer", "select"),
    ),
    ("_pure.client.sockets", "select"),
    ("_pure.client.io_thread", "threading"),
    ("_core.client.io_thread", "threading"),
    ("shardkv.fiber", "threading"),  # never at the same time as the event loop
    ("_pure.lua.lua_guard", "time"),
    ("scripting.pace", "time"),
    ("pytest_plugin", "select"),
}

CYTHON_IMPORT = re.compile(
    r"^\s*(?:from\s+(?P<source>[\w.]+)\s+c?import\s+(?P<names>[^#]+)|c?import\s+(?P<modules>[^#]+))"
)


def python_imports(source: str, package: str) -> Iterator[tuple[int, str]]:
    """Yield (line, module) of every import; `from m import n` gives m.n, which may be a module."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield node.lineno, alias.name
        elif isinstance(node, ast.ImportFrom):
            base = absolute("." * node.level + (node.module or ""), package)
            for alias in node.names:
                yield node.lineno, f"{base}.{alias.name}"


def cython_imports(source: str, package: str) -> Iterator[tuple[int, str]]:
    for number, line in enumerate(source.splitlines(), 1):
        match = CYTHON_IMPORT.match(line)
        if match is None:
            continue
        if match["source"]:
            base = absolute(match["source"], package)
            for name in re.findall(r"\w+", re.sub(r"\bas\s+\w+", "", match["names"])):
                yield number, f"{base}.{name}"
        else:
            for name in match["modules"].split(","):
                yield number, name.split()[0]


def absolute(name: str, package: str) -> str:
    dots = len(name) - len(name.lstrip("."))
    if not dots:
        return name
    parent = package.split(".")[: len(package.split(".")) - dots + 1]
    return ".".join([*parent, *filter(None, [name.lstrip(".")])])


def layer_of(module: str) -> str:
    """`raft.replica.RaftReplica` -> `raft`, `node.shards.clock` -> `node.shards`, `IMPL` -> ``."""
    while module and module not in RANK:
        module = module.rpartition(".")[0]
    return module


def violations(name: str, source: str, cython: bool = False) -> list[str]:
    """Return what is wrong with the imports of the module `name` (dotted, without `eraft.`)."""
    layer, top_layer = layer_of(name), name.split(".")[0]
    package = "eraft." + name.rpartition(".")[0] if "." in name else "eraft"
    found = []
    imports = cython_imports if cython else python_imports
    for line, module in imports(source, package):
        where = f"{name}:{line} imports {module}"
        top = module.split(".")[0]
        if top == "eraft":
            target = layer_of(module.removeprefix("eraft").removeprefix("."))
            if layer in LEAVES or RANK[target] > RANK[layer]:
                found.append(f"{where}: not below {layer or 'eraft'}")
        elif (name, top) in ALLOWED:
            continue
        elif top == "argparse" and top_layer != "cli":
            found.append(f"{where}: only cli knows the command line")
        elif top in SHELL_MODULES and (
            top_layer not in WITH_IO or name.startswith(SIMULATED_TOOLS)
        ):
            found.append(f"{where}: it must have no clock, socket or thread")
        elif top in IO_MODULES and top_layer in DECIDING:
            found.append(f"{where}: {top_layer} has no I/O")
        elif (
            top == "random" and top_layer in DECIDING and module not in {"random", "random.Random"}
        ):
            found.append(f"{where}: only random.Random, which has a seed")
    if top_layer in DECIDING and not cython:
        found += unseeded(name, source)
    return found


def unseeded(name: str, source: str) -> Iterator[str]:
    """Yield the places that would make two runs of the same seed differ."""
    for node in ast.walk(ast.parse(source)):
        if (
            isinstance(node, ast.Attribute)
            and isinstance(node.value, ast.Name)
            and node.value.id == "random"
            and node.attr != "Random"
            and isinstance(node.ctx, ast.Load)
            and imports_module(source, "random")
        ):
            yield f"{name}:{node.lineno} uses random.{node.attr}: only random.Random, with a seed"
        if (
            isinstance(node, ast.Call)
            and isinstance(node.func, ast.Name)
            and node.func.id in {"hash", "id"}
        ):
            yield f"{name}:{node.lineno} calls {node.func.id}(): differs from run to run"


def imports_module(source: str, module: str) -> bool:
    return any(name == module for _, name in python_imports(source, "eraft"))


def modules() -> list[Path]:
    return sorted(path for suffix in ("py", "pyx", "pxd") for path in PACKAGE.rglob(f"*.{suffix}"))


def dotted(path: Path) -> str:
    name = ".".join(path.relative_to(PACKAGE).with_suffix("").parts)
    return "" if name == "__init__" else name


def test_every_layer_is_known() -> None:
    tops = {dotted(path).split(".")[0] for path in modules()}
    assert tops <= PACKAGES, f"not in LAYERS: {sorted(tops - PACKAGES)}"


@pytest.mark.slow
@pytest.mark.parametrize("path", modules(), ids=lambda path: str(path.relative_to(PACKAGE)))
def test_imports_point_downwards(path: Path) -> None:
    assert not violations(dotted(path), path.read_text(), cython=path.suffix != ".py")


def circular(imports: dict[str, set[str]]) -> set[str]:
    """Return the modules that import each other in a circle, and those that import one of them."""
    left = dict(imports)
    while free := [name for name, needed in left.items() if not needed & left.keys()]:
        for name in free:
            del left[name]
    return set(left)


def imported(path: Path, known: set[str]) -> set[str]:
    """Return the modules of eraft that a file imports, also only for type annotations."""
    name = dotted(path)
    package = ".".join(["eraft", *name.split(".")[:-1]]) if name else "eraft"
    found = set()
    for _, module in python_imports(path.read_text(), package):
        while module.startswith("eraft.") and module.removeprefix("eraft.") not in known:
            module = module.rpartition(".")[0]
        found.add(module.removeprefix("eraft."))
    return found & known - {name.removesuffix(".__init__")}


@pytest.mark.slow
def test_the_leader_executes_commands_without_a_connection() -> None:
    files = {dotted(path): path for path in modules() if path.suffix == ".py"}
    reached = [name for name in files if name.startswith(("node.execution", "node.relay_leader"))]
    for name in reached:
        reached += imported(files[name], {*files}) - {*reached}
    assert "node.commands.dispatch" in reached
    assert not [name for name in reached if name.startswith("node.clients")]


def test_the_code_for_older_protocols_has_few_doors() -> None:
    uses = re.compile(r"^\s*(from|c?import) eraft\.node(\.| import .*)legacy", re.MULTILINE)
    users = {dotted(path) for path in modules() if uses.search(path.read_text())}
    assert {name for name in users if not name.startswith("node.legacy")} == {
        "node.assembly",
        "node.clients.service",
        "node.execution.invocation",
        "node.relay_leader.read_batch",
        "node.replica_events",
    }


def test_only_the_diagnosis_knows_the_next_steps_against_faults() -> None:
    """`eraft status` and the console only render its list of problems."""
    uses = re.compile(r"advice(\.| import (\([^)]*|.*))\b(NEXT_STEPS|next_step|without_leader)\b")
    users = {layer_of(dotted(path)) for path in modules() if uses.search(path.read_text())}
    assert users == {"diagnosis"}


def test_the_state_machines_are_pure_python() -> None:
    own = [path for path in modules() if layer_of(dotted(path)) in ("shardkv", "metaserver")]
    assert {path.suffix for path in own} == {".py"}


@pytest.mark.slow
def test_no_files_import_each_other_in_a_circle() -> None:
    files = {
        dotted(path).removesuffix(".__init__"): path for path in modules() if path.suffix == ".py"
    }
    assert not circular({name: imported(path, {*files}) for name, path in files.items()})
    assert circular({"a": {"b"}, "b": {"c"}, "c": {"b"}, "d": set()}) == {"a", "b", "c"}


@pytest.mark.parametrize(
    ("name", "source", "cython"),
    [
        ("raft.group", "from eraft.node import options", False),
        ("node.shards.clock", "from eraft.node.node import Node", False),
        ("node.replica.replica", "if TYPE_CHECKING:\n    from eraft.node import clients", False),
        ("node.clients.service", "from eraft.node.clients.cluster import key_commands", False),
        ("node.clients.standalone.x", "from ..cluster.key_commands import execute", False),
        ("raft.group", "from eraft import node", False),
        ("shardkv.handlers", "from eraft.jobs import libraries", False),
        ("diagnosis.problems", "from eraft.node.options import NodeOptions", False),
        ("diagnosis.problems", "from eraft.shardkv.types.value_types import LIST", False),
        ("diagnosis.problems", "from eraft.shardkv.command_table import specs", False),
        ("raft.group", "from ..shardkv.ownership import ShardStateMachine", False),
        ("raft.group", "def f():\n    import time", False),
        ("raft.group", "from random import random", False),
        ("raft.group", "import random\nrandom.random()", False),
        ("raft.group", "x = hash('a')", False),
        ("node.node", "import os", False),
        ("tools.backup.restoring", "from argparse import Namespace", False),
        ("tools.backup.restoring", "from eraft.cli import arguments", False),
        ("tools.archive.recording.tailer", "import time", False),
        ("storage.wal", "import asyncio.events", False),
        ("storage.wal", "from eraft.raft import RaftReplica", False),
        ("errors", "from eraft import types", False),
        ("_pure.log.entry_log", "from eraft._impl import IMPL", False),
        ("_pure.log.entry_log", "import threading", False),
        ("_core.log.entry_log", "from eraft.raft.raft_replica cimport Group", True),
        ("_core.log.entry_log", "    import socket", True),
    ],
)
def test_forbidden_imports_are_found(name: str, source: str, cython: bool) -> None:
    assert violations(name, source, cython)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "source", "cython"),
    [
        ("raft.replica", "from eraft._impl import log\nfrom . import progress", False),
        ("raft.replica", "import random\n\ndef f(rng: random.Random): rng.random()", False),
        ("shardkv.ownership", "from eraft.metaserver.table import ConfigTable", False),
        ("net.server", "import asyncio, time\nfrom eraft.node.options import NodeOptions", False),
        (
            "_core.log.entry_log",
            "from libc.string cimport memcpy\nfrom eraft._core.buffer cimport B",
            True,
        ),
        ("_pure.log.wal_writer", "import threading", False),
    ],
)
def test_allowed_imports_pass(name: str, source: str, cython: bool) -> None:
    assert not violations(name, source, cython)
