"""The skipping of tests whose tools are not installed."""

import shutil

import pytest


def need(*programs: str) -> None:
    """Skip the test unless all of these are on the PATH."""
    if missing := [it for it in programs if not shutil.which(it)]:
        pytest.skip(f"{', '.join(missing)}: not installed, see docs/internals/testing.md")
