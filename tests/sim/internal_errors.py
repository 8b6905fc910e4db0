"""Internal errors in tests. A real node answers them, but they have to fail a test."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NoReturn
from unittest.mock import patch

from eraft.shardkv import internal_errors

_report = internal_errors.report


def _raise(_name: bytes, error: Exception) -> NoReturn:
    raise error


def raise_internal_errors() -> None:
    """From now on, raise their exceptions in this process."""
    internal_errors.report = _raise


@contextmanager
def answered() -> Iterator[None]:
    """Answer them as a real node does, and count them from 0."""
    internal_errors.counts.clear()
    with patch.object(internal_errors, "report", _report):
        yield
