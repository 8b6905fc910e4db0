"""What releases have logged keeps its effect: replicas compare digests of every row they write."""

import random
from importlib import import_module

import pytest

from eraft._impl import apply
from eraft.metaserver.meta_state_machine import MetaStateMachine
from tests.metaserver.conftest import BOOTSTRAP_TABLE, new_rows
from tests.shardkv.group import Group

from .entries import RELEASES, Entry, read, text
from .record import recorded

METASERVER = "metaserver"
GROUPS = {
    f"{path.stem} {name}": entries
    for path in sorted(RELEASES.glob("*.jsonl"))
    for name, entries in read(path).items()
}
WHAT_TO_DO = """\
Replicas of that release would be quarantined in one cluster with these, and so would replicas of
these that apply the rest of an old log. The old entry has to keep its effect, and the new effect
needs a new command and version: docs/internals/changing.md, "Changing formats and protocols"."""


def changed(name: str, number: int, entry: Entry) -> str:
    what = f"entry {number} of {name} makes other rows than it did there: {text(entry.commands)}"
    return f"{what}\n{WHAT_TO_DO}"


@pytest.mark.slow
@pytest.mark.parametrize("twin", ["_core", "_pure"], ids=["compiled", "pure"])
@pytest.mark.parametrize("name", [name for name in GROUPS if METASERVER not in name])
def test_entries_of_data_groups_keep_their_effect(
    name: str, twin: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    implementation = import_module(f"eraft.{twin}.kv.apply")
    monkeypatch.setattr(apply, "apply_fast_path", implementation.apply_fast_path)
    rng = random.Random(1)
    group = Group(own=None)
    for number, entry in enumerate(GROUPS[name], start=1):
        group.wall_ms = entry.time_ms
        group.entry(*entry.commands)
        assert group.rows.digest == entry.digest, changed(name, number, entry)
        if rng.random() < 0.5:
            group.rows.write()


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in GROUPS if METASERVER in name])
def test_entries_of_the_metaserver_keep_their_effect(name: str) -> None:
    """Its replies count too: it remembers them."""
    machine, rows = MetaStateMachine(BOOTSTRAP_TABLE), new_rows()
    for number, entry in enumerate(GROUPS[name], start=1):
        machine.apply(rows, number, 1, entry.commands[0][0], None)
        assert rows.digest == entry.digest, changed(name, number, entry)


@pytest.mark.slow
def test_each_group_of_the_recorders_is_in_a_file() -> None:
    missing = {*recorded()} - {name.partition(" ")[2] for name in GROUPS}
    assert not missing, "run: make generate"


def test_riding_reads_leave_the_digests_that_a_release_had_without_them() -> None:
    """Released nodes skip such reads as followers, or answer them to nobody as unknown."""
    entries = max((it for name, it in GROUPS.items() if METASERVER not in name), key=len)
    group = Group(own=None)
    for entry in entries:
        keys = [args[1] for args in entry.commands if len(args) > 1]
        reads = [[name, key] for key in keys for name in (b"GET", b"EXISTS", b"TTL", b"PTTL")]
        group.wall_ms = entry.time_ms
        group.entry(*reads, *entry.commands, *reads)
        assert group.rows.digest == entry.digest, text(entry.commands)
