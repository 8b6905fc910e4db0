"""The commands and keys of the operations of `eraft bench`."""

from collections import Counter
from itertools import islice
from random import Random

import pytest

from eraft._impl import hashing
from eraft.tools.bench.operations import Encoder, key_numbers, named
from eraft.tools.cluster_client import admin


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "gets", "sets", "pairs"),
    [
        ("1:10", 10 / 11, 1 / 11, 0),
        ("1:0", 0, 1, 0),
        ("ycsb-a", 0.5, 0.5, 0),
        ("ycsb-b", 0.95, 0.05, 0),
        ("ycsb-c", 1, 0, 0),
        ("ycsb-f", 0.5, 0, 0.5),
    ],
)
def test_a_mix_has_its_shares(name, gets, sets, pairs):
    count, seen = 4000, Counter()
    for number, command in enumerate(Encoder(named(name), 10, Random(1)).commands(range(count))):
        bucket, first, then = command
        key = b"key:%d" % number
        get, set_ = admin.encode("GET", key), admin.encode("SET", key, (then or first)[-12:-2])
        assert bucket == hashing.bucket_of(key)
        seen[[(get, b""), (set_, b""), (get, set_)].index((first, then))] += 1
    assert [seen[n] / count for n in range(3)] == pytest.approx([gets, sets, pairs], abs=0.02)


def test_keys_have_different_values():
    commands = Encoder(named("set"), 10, Random(1)).commands(range(100))
    assert len({data[-12:] for _, data, _ in commands}) == 100


@pytest.mark.slow
@pytest.mark.parametrize("zipf", [0, 0.5, 0.99])
@pytest.mark.parametrize("keys", [1, 10])
def test_keys_are_as_popular_as_zipf_says(keys, zipf):
    count = 30_000
    seen = Counter(islice(key_numbers(keys, zipf, Random(1)), count))
    weights = [rank**-zipf for rank in range(1, keys + 1)]
    assert set(seen) == set(range(keys))
    assert [times / count for _, times in seen.most_common()] == pytest.approx(
        [weight / sum(weights) for weight in weights], abs=0.007
    )


def test_a_long_run_does_not_repeat_its_keys():
    assert len(set(islice(key_numbers(10**7, 0, Random(1)), 100_000))) > 99_000
