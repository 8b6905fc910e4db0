"""The estimate of the disk space that a compaction has borrowed."""

from eraft.storage.borrowed_space import BORROWED_S, BorrowedSpace


def test_a_loss_counts_as_borrowed_up_to_the_size_of_a_compaction() -> None:
    borrowed = BorrowedSpace(100)
    assert borrowed.estimate(500) == 0
    borrowed.on_idle(1000, 0.0)
    assert [borrowed.estimate(it) for it in (1200, 960, 500)] == [0, 40, 100]


def test_a_loss_that_lasts_without_a_compaction_is_not_borrowed() -> None:
    borrowed = BorrowedSpace(100)
    borrowed.on_idle(1000, 0.0)
    borrowed.on_idle(960, BORROWED_S / 2)
    assert borrowed.estimate(960) == 40
    borrowed.on_idle(960, BORROWED_S)
    assert borrowed.estimate(960) == 0
