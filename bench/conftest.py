"""Fixtures that run each benchmark on both implementations of a hot path.

A benchmark takes `hot`, which has the modules (`hot.entry_log`), and `measure`. It runs
once per implementation. Both results have the hot path as their group.
"""

import os
from collections.abc import Callable
from types import ModuleType
from typing import Any

import orjson
import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from eraft._impl import TRACED, load_twin

BATCH = 64
"""The number of commands, entries or messages that a busy node handles at once."""

Measure = Callable[..., Any]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--results-fd", type=int, help="write each result there, as a line of JSON")


class Hot:
    """The hot modules of one implementation. A traced build is refused."""

    def __init__(self, impl: str) -> None:
        self.impl = impl

    def __getattr__(self, name: str) -> ModuleType:
        module = load_twin(name, self.impl)
        if self.impl == "cython" and TRACED:
            pytest.exit(f"{module.__name__} is built with line tracing: rebuild it to measure")
        setattr(self, name, module)
        return module


@pytest.fixture(params=["python", "cython"])
def impl(request: pytest.FixtureRequest) -> str:
    name: str = request.param
    return name


@pytest.fixture
def hot(impl: str) -> Hot:
    return Hot(impl)


@pytest.fixture
def measure(benchmark: BenchmarkFixture, impl: str, pytestconfig: pytest.Config) -> Measure:
    """Return measure(path, function, *args), which returns the result of the function."""

    def run(path: str, function: Callable[..., Any], *args: Any) -> Any:
        benchmark.group = path
        benchmark.extra_info["impl"] = impl
        result = benchmark(function, *args)
        descriptor = pytestconfig.getoption("--results-fd", None)
        if descriptor is not None and benchmark.stats is not None:
            os.write(descriptor, orjson.dumps(benchmark.stats.as_dict(include_data=False)) + b"\n")
        return result

    return run


@pytest.fixture
def keys() -> list[bytes]:
    """The keys of a batch, in the form that redis-benchmark uses."""
    return [b"key:%012d" % (7919 * i) for i in range(BATCH)]
