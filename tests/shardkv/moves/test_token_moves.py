"""Tokens go where their buckets go, and leave nothing behind."""

from collections.abc import Callable

import pytest

from eraft import limits
from eraft._impl import hashing, resp
from eraft.shardkv import idempotency
from eraft.storage import rows as layout
from eraft.types import BUCKETS
from tests.shardkv.group import START_MS, Group
from tests.shardkv.idempotent_requests import once
from tests.shardkv.mover import DST, FIRST, KEYS, LAST, OTHER, SRC, Mover, rows_of
from tests.shardkv.recovering import recover, table

OF_TOKENS = (*layout.TOKENS, *(layout.DIRTY_MARKS[kind] for kind in layout.TOKENS))


def request(group: Group, key: str, token: bytes = b"a") -> int:
    """Increment a key once; two of the keys are in one bucket."""
    (reply,) = group.entry(once(token + key.encode(), b"INCR", key.encode()))
    assert isinstance(reply, int)
    return reply


@pytest.fixture
def mover() -> Mover:
    """Each key of the source was incremented with the token `a`."""
    source, target = Group(), Group(own=None)
    for number, key in enumerate((*KEYS, OTHER)):
        source.execute("SET", key, number)
        request(source, key)
    return Mover(5, FIRST, LAST, source, target)


def test_a_move_under_requests(mover: Mover) -> None:
    """Tokens that are used in any pass are known afterwards."""
    source, target = mover.source, mover.target
    first = {(key, b"a"): number + 1 for number, key in enumerate(KEYS)}

    def use(token: bytes) -> None:
        source.wall_ms += limits.TOKEN_MS // 5
        for key in (KEYS[2], KEYS[-2]):
            first[key, token] = request(source, key, token)

    mover.begin()
    mover.pull(limit_rows=len(KEYS) + 5)
    use(b"b")
    mover.copy(limit_rows=4)
    use(b"c")
    mover.copy(limit_rows=3)
    use(b"d")
    mover.freeze()
    mover.copy(limit_rows=3)
    assert mover.activate() == mover.release() == resp.OK
    target.wall_ms = source.wall_ms
    assert {it: request(target, *it) for it in first} == first
    (left,) = rows_of(source, *OF_TOKENS)
    assert left[1:] == idempotency.name_of(hashing.bucket_of(OTHER.encode()), b"a" + OTHER.encode())


def test_expired_tokens_are_not_copied(mover: Mover) -> None:
    mover.source.wall_ms += limits.TOKEN_MS
    mover.source.entry([b"_TICK"])
    mover.begin()
    mover.copy()
    assert rows_of(mover.target, *OF_TOKENS) == []


def test_a_chunk_that_comes_late_brings_no_tokens(mover: Mover) -> None:
    target = mover.target
    mover.begin()
    while not rows_of(target, *OF_TOKENS):
        chunk = mover.chunk(mover.read())
        target.entry(*chunk)
    assert mover.cancel() == resp.OK
    target.entry(*chunk)
    assert rows_of(target, *OF_TOKENS) == []


def test_tokens_from_a_later_time_take_no_place_of_others(mover: Mover) -> None:
    """The leader of the target passes the source's time before that can happen."""
    target = mover.target
    target.wall_ms = START_MS - 9 * limits.TOKEN_MS
    bucket = b"%d" % hashing.bucket_of(OTHER.encode())
    assert target.entry([b"_OWN", b"1", bucket, bucket]) == [resp.OK]
    assert request(target, OTHER) == 1
    mover.begin()
    mover.copy()
    assert len(rows_of(target, *OF_TOKENS)) == 1 + len(KEYS)
    assert request(target, OTHER) == 1


def _cancel(mover: Mover) -> Group:
    mover.cancel()
    return mover.target


def _cancel_frozen(mover: Mover) -> Group:
    mover.freeze()
    mover.cancel()
    mover.resume(cancelled=True)
    assert request(mover.source, KEYS[0]) == 1
    return mover.target


def _replace(mover: Mover) -> Group:
    """A later move of the buckets begins."""
    again = Mover(9, FIRST, LAST, Group(), mover.target)
    again.begin()
    return mover.target


def _recover(gid: int) -> Callable[[Mover], Group]:
    def recover_group(mover: Mover) -> Group:
        group = {SRC: mover.source, DST: mover.target}[gid]
        recover(group, table({3: (0, BUCKETS - 1)}), gid)
        return group

    return recover_group


@pytest.mark.parametrize("end", [_cancel, _cancel_frozen, _replace, _recover(SRC), _recover(DST)])
def test_a_group_without_the_buckets_has_no_tokens_of_them(
    mover: Mover, end: Callable[[Mover], Group]
) -> None:
    mover.begin()
    mover.copy()
    request(mover.source, KEYS[0], b"b")
    mover.source.rows.write()
    group = end(mover)
    buckets = [int.from_bytes(key[1:3], "big") for key in rows_of(group, *OF_TOKENS)]
    assert not [bucket for bucket in buckets if FIRST <= bucket <= LAST]
    marks = [layout.DIRTY_MARKS[kind] for kind in layout.TOKENS]
    assert rows_of(mover.source, *marks) == [] or group is not mover.source


def test_flushall_during_a_move_keeps_tokens(mover: Mover) -> None:
    mover.begin()
    mover.copy()
    request(mover.source, KEYS[0], b"b")
    mover.source.rows.write()
    mover.source.execute("FLUSHALL")
    mover.freeze()
    mover.copy()
    assert mover.activate() == mover.release() == resp.OK
    assert [request(mover.target, KEYS[0], token) for token in (b"a", b"b")] == [1, 2]
    assert mover.target.execute("GET", KEYS[0]) is None


def test_a_group_without_tokens_moves_buckets_as_releases_without_them_did() -> None:
    """The digests are those of commit 442d8ee."""
    source, target = Group(), Group(own=None)
    for key in KEYS:
        source.execute("SET", key, "v")
    again = Mover(5, FIRST, LAST, source, target)
    again.begin()
    again.cancel()
    again.resume(cancelled=False)
    mover = Mover(9, FIRST, LAST, source, target)
    mover.begin()
    mover.copy(limit_rows=7)
    source.execute("FLUSHALL")
    source.execute("SET", KEYS[0], "w")
    mover.freeze()
    mover.copy()
    assert mover.activate() == mover.release() == resp.OK
    recover(source, table({DST: (0, BUCKETS - 1)}), SRC)
    assert (source.rows.digest, target.rows.digest) == (332930390, 1055402422)
