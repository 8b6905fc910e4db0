"""The hot modules of both implementations, in one process."""

from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from types import ModuleType
from typing import Final

import pytest

from eraft._impl import IMPL, load_twin
from eraft._sources import PACKAGE

IN_PLACE: Final = {
    "timings": "node",
    "wal_tail": "storage",
    **dict.fromkeys(("base_classes", "pending_replies", "ticket_index"), "_shared"),
}
"""The packages of the modules that have one source, which is compiled or interpreted."""


class Twin:
    """The modules of one implementation, as in `twin.wal`; a missing module fails the test."""

    def __init__(self, impl: str) -> None:
        self.impl = impl

    def __getattr__(self, name: str) -> ModuleType:
        if self.impl == "cython" and IMPL == "python":
            pytest.skip(f"the compiled {name} cannot be loaded with ERAFT_IMPL=python")
        module = self._load_in_place(name) if name in IN_PLACE else load_twin(name, self.impl)
        setattr(self, name, module)
        return module

    def _load_in_place(self, name: str) -> ModuleType:
        qualified = f"eraft.{IN_PLACE[name]}.{name}"
        if self.impl == IMPL:
            return import_module(qualified)
        spec = spec_from_file_location(qualified, PACKAGE / IN_PLACE[name] / f"{name}.py")
        assert spec is not None
        assert spec.loader is not None
        module = module_from_spec(spec)
        spec.loader.exec_module(module)
        return module
