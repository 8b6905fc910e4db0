"""Tests that are coroutines run as those of `tests/net` do."""

from tests.net.conftest import pytest_pyfunc_call

__all__ = ["pytest_pyfunc_call"]
