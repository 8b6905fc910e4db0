"""Conversations of clients that cache keys, byte for byte against a real redis-server."""

import pytest

from tests.node.conversations import compare

CONVERSATIONS = {
    "reads": """
        a CLIENT TRACKING ON | a GET k | p SET k 1 | p SET k 2 | a MGET k {k}2 | p SET {k}2 1
        a INCR k | a HGETALL h | p HSET h f v | a HLEN h | p HDEL h no | p DEL h | a TYPE k
        p RENAME k {k}2 | a EXISTS k | p SETBIT k 99999 1 | a STRLEN k | p PEXPIRE k 999999
        a GET x | a CLIENT TRACKING OFF | p SET x 1 | a CLIENT TRACKING ON | a GET k | p FLUSHDB""",
    "transactions": """
        a CLIENT TRACKING ON | a MULTI | a GET k | p SET k 1 | a STRLEN {k}2 | a EXEC | p SET k 2
        a MULTI | a INCR {k}2 | a EXEC | a MULTI | a GET k | a DISCARD | p SET k 3
        a EVAL_RO "return redis.call('get', KEYS[1])" 1 k | p EVAL "redis.call('incr', 'k')" 1 k""",
    "opting in": """
        a CLIENT CACHING YES | a CLIENT TRACKING ON OPTIN | a GET k | p SET k 1
        a CLIENT CACHING NO
        a CLIENT CACHING YES | a CLIENT TRACKINGINFO | a GET k | a GET x | p SET x 1 | p SET k 2
        a CLIENT CACHING YES | a MULTI | a PTTL k | a GET k | a EXEC | a GET x | p SET x 2
        p SET k 3 | a CLIENT TRACKING ON OPTOUT | a CLIENT CACHING MAYBE""",
    "opting out": """
        a CLIENT TRACKING ON OPTOUT | a CLIENT CACHING NO | a GET k | a GET x | p SET k 1
        p SET x 1 | a CLIENT CACHING NO | a GET | a GET k | p SET k 2 | a CLIENT CACHING YES""",
    "prefixes": """
        a CLIENT TRACKING ON BCAST PREFIX k PREFIX xy | b CLIENT TRACKING ON BCAST | p SET k1 1
        p SET x 1 | p SET xy 1 | a CLIENT TRACKING ON BCAST PREFIX x | a CLIENT TRACKINGINFO
        a CLIENT TRACKING ON BCAST PREFIX z | p SET z 1 | a CLIENT TRACKING ON
        b CLIENT GETREDIR""",
    "own writes": """
        a CLIENT TRACKING ON NOLOOP | b CLIENT TRACKING ON BCAST NOLOOP | a GET k | a SET k 1
        a GET k | b INCR k | a GET k | a MULTI | a INCR k | a LPOP k | a EXEC | a GET k
        a EVAL "return redis.call('incr', 'k')" 1 k | b EVAL "return {1, {2}}" 1 k | b LPOP k
        a GET k | a SETNX k 1 | p SET k 1 | a MULTI | a GET k | a EXEC | a MULTI | a EXEC
        b EVALSHA 0000000000000000000000000000000000000000 1 k | b SET k 1 NX XX""",
    "errors": """
        a CLIENT TRACKING | a CLIENT TRACKING MAYBE | a CLIENT TRACKING ON PREFIX a
        a CLIENT TRACKING ON BCAST OPTIN | a CLIENT TRACKING ON OPTIN OPTOUT
        a CLIENT TRACKING ON REDIRECT 99999999 | a CLIENT TRACKING ON REDIRECT x
        a CLIENT TRACKING ON REDIRECT | a CLIENT TRACKING ON BCAST PREFIX ab PREFIX a
        a CLIENT TRACKINGINFO | a CLIENT GETREDIR""",
}


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_all_connections_get_the_bytes_that_redis_sends(real, name: str, protocol: int) -> None:
    compare(real, CONVERSATIONS[name], protocol)
