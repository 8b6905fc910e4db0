"""Tests of hosts run as those of `tests/net` do, and have the same node."""

from tests.net.conftest import no_collector, node, pytest_pyfunc_call

__all__ = ["no_collector", "node", "pytest_pyfunc_call"]
