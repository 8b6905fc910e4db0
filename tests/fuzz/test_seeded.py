"""The fuzz targets on a fixed sequence of mutated inputs, without atheris and sanitizers."""

import random

import pytest

from tests.fuzz.targets import NAMES, load

pytestmark = pytest.mark.system


@pytest.mark.parametrize("name", NAMES)
def test_the_twins_agree_on_seeds_and_their_mutations(name: str) -> None:
    target, rng = load(name), random.Random(1)
    mutations = [target.mutate(rng.choice(target.seeds), rng) for _ in range(target.mutations)]
    for data in (*target.seeds, *mutations):
        try:
            target.check(data)
        except Exception as error:
            error.add_note(f"input: {data!r}")
            raise
