"""The steps of commands on collections, on both implementations."""

from math import inf
from types import SimpleNamespace

import pytest


def test_an_integer_has_its_shortest_form_and_64_bits(twin):
    numbers = [0, -1, 2**63 - 1, -(2**63)]
    assert [twin.primitives.parse_int(b"%d" % it) for it in numbers] == numbers
    others = [b"", b"-", b"-0", b"01", b"+1", b" 1", b"1\n", b"1_0", b"1\0", b"9" * 5000]
    others += [b"%d" % it for it in (2**63, -(2**63) - 1, 2**64, 2**64 + 1)]
    assert [*map(twin.primitives.parse_int, others)] == [None] * len(others)


def test_a_name_has_the_checksum_of_its_field(twin):
    assert twin.primitives.hashed_name(b"f", b"123456789") == b"f\xcb\xf4\x39\x26123456789"


def test_stored_scores_sort_as_numbers(twin):
    scores = [-inf, -1e300, -1.0, -5e-324, 0.0, 5e-324, 2.5, inf]
    stored = [*map(twin.primitives.encode_score, scores)]
    assert stored == sorted(stored)
    assert twin.primitives.encode_score(-0.0) == b"\x80" + bytes(7)
    assert [*map(twin.primitives.decode_score, stored)] == scores
    assert twin.primitives.scored_member(b"s" + stored[2] + b"job") == (b"job", -1.0)
    with pytest.raises(ValueError, match="a score of 3 bytes"):
        twin.primitives.scored_member(b"sabc")


def test_a_reply_is_refused_one_byte_beyond_its_room(twin):
    def refuse():
        raise OverflowError

    element = [b"ab", (1.5, [b"c"]), None]
    view = SimpleNamespace(roots=SimpleNamespace(reply_bytes=35))
    assert twin.primitives.charge_reply(view, refuse, element) is element
    view.roots.reply_bytes += 34
    with pytest.raises(OverflowError):
        twin.primitives.charge_reply(view, refuse, element)
