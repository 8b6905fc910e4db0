"""Histories of collections, checked against the model of dicts and lists."""

from typing import Any

from tests.linear.checker import explain
from tests.linear.collection_model import Request

UNKNOWN = object()


def is_linearizable(*steps: tuple[str, Any]) -> bool:
    """Validate commands with their replies, one after the other."""
    history = []
    for moment, (text, reply) in enumerate(steps):
        request = Request("ANY", b"", moment, commands=(tuple(text.encode().split()),))
        if reply is not UNKNOWN:
            request.returned, request.result = moment + 0.5, [reply]
        history.append(request)
    return not explain(history)


def test_an_element_is_popped_only_once() -> None:
    popped = ("RPUSH k a", 1), ("RPOP k", b"a")
    assert is_linearizable(*popped, ("RPOP k", None))
    assert not is_linearizable(*popped, ("RPOP k", b"a"))


def test_a_pop_without_a_reply_may_have_taken_any_one_member() -> None:
    popped = ("SADD k a b", 2), ("SPOP k", UNKNOWN)
    for left in ([b"a"], [b"b"], [b"a", b"b"]):
        assert is_linearizable(*popped, ("SMEMBERS k", left))
    assert not is_linearizable(*popped, ("SMEMBERS k", []))


def test_only_a_key_with_a_ttl_vanishes_and_it_does_not_come_back() -> None:
    added, expires, gone = ("HSET k f v", 1), ("PEXPIRE k 20", 1), ("HLEN k", 0)
    assert is_linearizable(added, expires, ("HLEN k", 1), gone)
    assert not is_linearizable(added, gone)
    assert not is_linearizable(added, expires, gone, ("HLEN k", 1))


def test_only_a_hash_whose_last_field_has_expired_can_be_empty() -> None:
    expired = ("HSETEX k PX 5 FIELDS 1 brief0 v", 1), ("HLEN k", 0), ("HDEL k brief0", 0)
    there, gone = ("TYPE k", b"hash"), ("TYPE k", b"none")
    assert is_linearizable(*expired, there, gone)
    assert not is_linearizable(*expired, gone, there)
    assert not is_linearizable(*expired, ("HLEN k", 1))
    assert not is_linearizable(expired[0], ("HDEL k brief0", 1), there)
