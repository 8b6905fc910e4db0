"""The rules that charge instructions to eraft's compiled functions, and to causes.

Most instructions run in CPython, whose own profile is flat. So they go to the nearest compiled
function of eraft on the stack. Their cause is the service that this function has asked for.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import cache, partial
from typing import NamedTuple

from bench.counts.callgrind import Context

OWN, OTHER, NOBODY = "own", "other", "-"
RUNTIMES = {
    "bytecode": "_PyEval_EvalFrame",
    "Lua": "^lua|_4lupa_",
    "TLS": "^(SSL|EVP|BIO)_",
    "RocksDB": "rocksd",
    "uvloop": "_6uvloop_|^uv_",
}
"""The innermost of these is the cause of all that it calls."""
SERVICES = {
    OWN: "^eraft_|^__pyx_f_5eraft",
    "attributes": "[GS]etAttr|GetModuleGlobal|GetBuiltin",
    "objects": "tp_new|[Dd]ealloc|GC_|Alloc|DECREF|^(malloc|calloc|realloc|free)$",
    "calls": "[Cc]all|Keyword|Recurs|GetMethod",
    "bytes": "Bytes|ByteArray|Unicode|Buffer|^_*mem",
    "numbers": "Py(Long|Float|Number)|RichCompare|IsTrue",
    "containers": "Dict|dict|List|Tuple|Set_|Item|Slice|Iter|Sequence|Contains|Size|Hash",
}
"""Otherwise, the outermost of these is the cause."""

_BINARY = re.compile(r".*/eraft/([\w/]+)\.cpython-[^/]*\.so")
_SYMBOL = re.compile(r"__pyx_(?:fuse_\w+?)?(?:f|pf|pw|gb)_5eraft_(\w+)")
_CLASS = re.compile(r"(\d+)(_?[A-Z]\w*)")


class Account(NamedTuple):
    """The bearer of a cost."""

    module: str
    function: str
    cause: str


def charge(costs: Mapping[Context, int]) -> Counter[Account]:
    """Return the same instructions by account."""
    binaries = {context.binary for context in costs}
    modules = [found[1] for it in binaries if (found := _BINARY.fullmatch(it))]
    find = cache(partial(_demangle, {_mangle(it): it for it in modules}))
    accounts: Counter[Account] = Counter()
    for (_, stack), cost in costs.items():
        owners = ((depth, found) for depth, it in enumerate(stack) if (found := find(it)))
        depth, owner = next(owners, (len(stack), (NOBODY, NOBODY)))
        accounts[Account(*owner, _cause(stack[:depth]))] += cost
    return accounts


def _cause(callees: tuple[str, ...]) -> str:
    if not callees:
        return OWN
    return _first(map(_runtime, callees)) or _first(map(_service, reversed(callees))) or OTHER


def _first(names: Iterable[str]) -> str:
    return next(filter(None, names), "")


@cache
def _runtime(symbol: str) -> str:
    return _first(name for name, pattern in RUNTIMES.items() if re.search(pattern, symbol))


@cache
def _service(symbol: str) -> str:
    return _first(name for name, pattern in SERVICES.items() if re.search(pattern, symbol))


def _mangle(module: str) -> str:
    return "".join(f"{len(part)}{part}_" for part in module.split("/"))


def _demangle(modules: dict[str, str], symbol: str) -> tuple[str, str] | None:
    """Return the module and the name of a function that Cython has compiled for eraft.

    Cython puts its length before each scope, and a serial number before a `def`. Without them, a
    function has the same name in two trees, whether it is a `def` or a `cdef`.
    """
    found = _SYMBOL.match(symbol)
    if not found or not (prefix := _first(filter(found[1].startswith, modules))):
        return None
    scope, name = "", found[1].removeprefix(prefix)
    if found := _CLASS.fullmatch(name):
        size = int(found[1])
        scope, name = found[2][:size] + ".", found[2][size + 1 :]
    return modules[prefix], scope + re.sub(r"^\d+|_\d*__get__$|(?<=_)\d+(?=[a-z_])", "", name)
