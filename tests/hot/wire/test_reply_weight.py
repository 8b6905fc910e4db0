"""The weight of replies, on which logs depend."""


def test_each_kind_of_reply_has_its_weight(twin):
    resp, weight = twin.resp, twin.reply_codec.weight
    assert [*map(weight, (b"", b"abc", resp.OK, resp.Verbatim(b"a")))] == [8, 11, 10, 9]
    assert {*map(weight, (None, 0, 2**63 - 1, 1.5, True, resp.NO_ARRAY))} == {32}
    assert weight(resp.ReplyError(b"ERR")) == weight(resp.ReplyError(bytes(999))) == 256
    for pair in ([b"a", 1], (b"a", 1), {b"a": 1}, resp.Set([b"a", 1])):
        assert (weight(pair), weight(resp.Pairs([pair, pair]))) == (49, 106)
