"""An eviction takes no key that has come under protection since it was chosen."""

from eraft import databases
from eraft.node.sizes.victims import Victims
from eraft.shardkv import eviction, replay
from tests.shardkv.group import Group

TAG, BUCKET = databases.TAGS[1], databases.BUCKET_OF[1]


def test_the_victims_left_from_a_round_are_spared_once_they_belong_to_a_queue() -> None:
    group = Group()
    for n in range(8):
        group.execute("SET", TAG + b"%d" % n, "v")
    victims = Victims(group.rows, BUCKET)
    assert len(victims.take(1, lambda *_: True)) == 1
    assert victims.take(1, lambda *_: False) == []


def test_a_round_that_meets_few_candidates_does_not_wait_for_a_whole_sample(monkeypatch) -> None:
    group = Group()
    group.execute("MSET", *(it for n in range(900) for it in (TAG + b"%d" % n, "v")))
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_ROWS", 300)
    met = []

    def is_first(candidate) -> bool:
        met.append(candidate)
        return candidate == met[0]

    assert Victims(group.rows, BUCKET).take(1, is_first) == met[:1]


def test_an_eviction_that_is_logged_behind_the_start_of_a_live_import_has_no_effect() -> None:
    group = Group()
    group.execute("SET", TAG + b"k", "v")
    discard = [eviction.DISCARD, TAG + b"k", b"%d" % group.index]
    group.execute("SET", replay.CHECKPOINTS[1], "1")
    assert group.entry(discard) == [None]
    group.execute("DEL", replay.CHECKPOINTS[1])
    assert group.entry(discard) == [eviction.EVICTED]
