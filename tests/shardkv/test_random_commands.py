"""Random tests try all commands on keys, also new ones."""

import random

import pytest

from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS, Kind
from tests.shardkv.random_commands import command, is_in_random_types
from tests.shardkv.random_types import generated

pytestmark = pytest.mark.slow


def test_every_command_and_option_comes_in_a_form_that_is_admitted() -> None:
    """If one does not, its kind of argument needs a text in `random_commands.VALUES`."""
    rng = random.Random(1)
    seen = set()
    for _ in range(8000):
        args = command(rng, own=True)
        try:
            spec = validation.lookup(args)
            validation.admit(spec, args)
        except validation.CommandError:
            continue
        seen |= {(spec.name, word.upper()) for word in args if word.upper() in spec.syntax.options}
        seen.add((spec.name, b""))
    declared = {
        (spec.name, option)
        for spec in ALL_COMMANDS.values()
        if spec.kind in (Kind.READ, Kind.WRITE) and spec.group != "transactions"
        if not is_in_random_types(spec)
        for option in (b"", *spec.syntax.options)
    }
    assert declared - seen == set()


@pytest.mark.ci
def test_every_command_on_collections_comes_from_the_module_of_its_type() -> None:
    declared = {
        name
        for name, spec in ALL_COMMANDS.items()
        if is_in_random_types(spec) and spec.kind in (Kind.READ, Kind.WRITE)
        if "blocking" not in spec.flags and not name.startswith(b"ERAFT.")
    }
    assert declared - generated() == {b"DELIFEQ"}, "only Valkey has it: see test_newer_servers.py"
