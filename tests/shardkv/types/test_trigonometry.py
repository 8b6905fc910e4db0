"""The portable functions are as exact as those of the C library, but for the last bits."""

import math
import random

import pytest

from eraft.shardkv.types import trigonometry


@pytest.mark.parametrize(("name", "bound"), [("sin", math.pi), ("cos", math.pi), ("asin", 1)])
def test_results_are_those_of_the_c_library(name: str, bound: float) -> None:
    rng, ours, theirs = random.Random(1), getattr(trigonometry, name), getattr(math, name)
    numbers = [
        0.0,
        bound,
        bound / 2,
        *(rng.uniform(0, bound) ** rng.choice((1, -1)) % bound for _ in range(2000)),
    ]
    for number in numbers:
        assert math.isclose(ours(number), theirs(number), rel_tol=2e-15, abs_tol=3e-16), number
