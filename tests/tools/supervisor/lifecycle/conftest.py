from dataclasses import replace
from typing import Any

import orjson
import pytest

from eraft.metaserver import operations
from eraft.metaserver.operations import Register
from eraft.tools.cluster_client import admin
from eraft.types import PROTOCOL
from tests.metaserver.conftest import Metaserver, register


@pytest.fixture
def meta(monkeypatch: pytest.MonkeyPatch) -> Metaserver:
    """The metaserver of two nodes, which `admin.ask` asks."""
    found = Metaserver(
        *(Register(replace(register(it).address, protocol=PROTOCOL)) for it in (1, 2))
    )

    def ask(_where: str, _meta: str, *words: object) -> Any:
        operation = operations.parse([str(word).encode() for word in words])
        reply = found.request(operation)
        if isinstance(reply, str):
            raise admin.Refused(reply)
        return orjson.loads(orjson.dumps(reply))

    monkeypatch.setattr(admin, "ask", ask)
    return found
