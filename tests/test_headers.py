"""The rule against circles of `test_layers.py`, for the C headers."""

import re
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

import eraft

INCLUDE = re.compile(r'^#\s*include "(.+?)"', re.MULTILINE)
SIGNATURE = r"^\w[^\n;{=]*?(\w+)\([^;{()]*\)\s*"
PROTOTYPE = re.compile(SIGNATURE + ";", re.MULTILINE)
DEFINITION = re.compile(SIGNATURE + "{", re.MULTILINE)


def check_no_circle(headers: dict[Path, str]) -> None:
    """Raise CycleError if headers need each other, by includes or by prototypes of functions."""
    defined = {path: set(DEFINITION.findall(text)) for path, text in headers.items()}
    graph: TopologicalSorter[Path] = TopologicalSorter()
    for path, text in headers.items():
        declared = set(PROTOTYPE.findall(text)) - defined[path]
        graph.add(path, *((path.parent / name).resolve() for name in INCLUDE.findall(text)))
        graph.add(path, *(other for other in headers if declared & defined[other]))
    graph.prepare()


def test_no_headers_need_each_other_in_a_circle() -> None:
    paths = list(Path(eraft.__file__).resolve().parent.rglob("*.h"))
    assert paths
    check_no_circle({path: path.read_text() for path in paths})


@pytest.mark.parametrize("lower", ['#include "../a/upper.h"', "static void stop(int);"])
def test_a_circle_of_headers_is_found(lower: str) -> None:
    upper = '#include "../b/lower.h"\n\nstatic void stop(int code)\n{\n}\n'
    with pytest.raises(CycleError):
        check_no_circle({Path("/a/upper.h"): upper, Path("/b/lower.h"): lower})
