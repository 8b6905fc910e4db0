"""Comparing both implementations, errors included."""

from collections.abc import Callable
from typing import Any

from hypothesis import settings

thorough = settings(max_examples=300)


def outcome(function: Callable[..., Any], *args: Any) -> Any:
    """Return the result of a call, or type and message of the error that it raises."""
    try:
        return "returned", function(*args)
    except Exception as error:
        return type(error), str(error)


def agree(ours: Callable[..., Any], theirs: Callable[..., Any], *args: Any) -> Any:
    """Call both implementations of a function, check that they do the same, and return that."""
    found = outcome(ours, *args)
    assert found == outcome(theirs, *args)
    return found
