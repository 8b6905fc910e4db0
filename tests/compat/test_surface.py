"""Nothing vanishes that a release has offered, and what is new is meant."""

import sys
from collections.abc import Iterable

import pytest

from .surface import NEXT, names, released, surface

pytestmark = pytest.mark.slow


UPDATE = "then run: make generate"


def message(lines: Iterable[str], what: str, to_do: str) -> str:
    return "\n".join([f"{what}:", *sorted(lines), to_do])


def test_all_that_releases_offered_is_there():
    missing = released() - surface(sys.executable)
    what = "programs, scripts or operators use these, and they have vanished"
    to_do = "keep them, as another name of what is there now if need be: eraft/raft/old_names.py"
    assert not missing, message(missing, what, to_do)


def test_new_names_are_listed():
    present, listed = names(sys.executable) - released(), {*NEXT.read_text().splitlines()}
    new, gone = present - listed, listed - present
    to_do = f"programs may rely on them once they are released: check them, {UPDATE}"
    assert not new, message(new, "these names are new", to_do)
    assert not gone, message(gone, "these have vanished before their release", f"fine, {UPDATE}")
