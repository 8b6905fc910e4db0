"""Conversations of publishers and subscribers, byte for byte against a real redis-server."""

import pytest

from tests.node.conversations import compare

CONVERSATIONS = {
    "channels": """
        a UNSUBSCRIBE | a UNSUBSCRIBE x | a SUBSCRIBE | a SUBSCRIBE x y x | b subscribe x ""
        p PUBLISH x 1 | p publish y "" | p PUBLISH "" 3 | p PUBLISH z 4 | p PUBLISH x
        p PUBSUB NUMSUB x y z | p PUBSUB NUMSUB | p PUBSUB CHANNELS y* | p PUBSUB CHANNELS a b
        p PUBSUB | p PUBSUB FOO | a UNSUBSCRIBE x z | p PUBLISH x 5 | a UNSUBSCRIBE | a GET k
        b RESET | p PUBLISH x 6 | p PUBSUB CHANNELS""",
    "patterns": r"""
        a PUNSUBSCRIBE | a PSUBSCRIBE n.* h?llo [xy]z a\* | a SUBSCRIBE n.1 | b PSUBSCRIBE n.*
        p PUBLISH n.1 1 | p PUBLISH n 2 | p PUBLISH hallo 3 | p PUBLISH yz 4 | p PUBLISH a* 5
        p PUBLISH ab 6 | p PUBSUB NUMPAT | p PUBSUB NUMSUB n.* | a PUNSUBSCRIBE n.* no
        p PUBLISH n.1 7 | b UNSUBSCRIBE | b PUNSUBSCRIBE | p PUBSUB NUMPAT""",
    "shard channels": """
        a SUNSUBSCRIBE | a SSUBSCRIBE {x}1 {x}2 | a SUBSCRIBE {x}1 | b PSUBSCRIBE *
        p SPUBLISH {x}1 1 | p PUBLISH {x}2 2 | p PUBSUB SHARDNUMSUB {x}1 y
        p PUBSUB SHARDCHANNELS *2 | a SUNSUBSCRIBE {x}1 | p SPUBLISH {x}1 3
        p MULTI | p SPUBLISH {x}2 4 | p EXEC | p EVAL "return redis.call('spublish','{x}2',5)" 0
        a SUNSUBSCRIBE | a SSUBSCRIBE x y | p MULTI | p SPUBLISH x 6 | p SET y 1 | p EXEC""",
    "commands of a subscriber": """
        a EVAL "return 1" 1 k | a SUBSCRIBE x | a PING | a PING hi | a PING a b | a GET k
        a SET k v | a PUBLISH y 1 | a EVAL "return 1" 1 k | a MULTI | a CLIENT ID | a NOSUCH
        a RESET | a PING | b CLIENT REPLY OFF | b SUBSCRIBE x | p PUBLISH x 2
        c CLIENT REPLY SKIP | c SUBSCRIBE x | c PING""",
    "transactions and scripts": """
        a SUBSCRIBE x | p MULTI | p SET k 1 | p PUBLISH x 1 | p PUBLISH y 2 | p EXEC
        p MULTI | p PUBLISH x 3 | p PUBLISH x 4 | p EXEC | p MULTI | p PUBLISH x 5 | p DISCARD
        p WATCH k | q SET k 2 | p MULTI | p PUBLISH x 6 | p EXEC
        p EVAL "return redis.call('publish','x',7)" 0
        p EVAL "redis.call('publish','x',8) return redis.call('publish','x',9)" 1 k
        p EVAL "redis.call('publish','x',10) return redis.call('incr','k')" 0
        p EVAL_RO "return redis.pcall('publish','x',11)" 0
        p EVAL "return redis.pcall('subscribe','x')" 0 | p DEL k""",
    "users": """
        p ACL SETUSER u reset on nopass +@all ~* &a:* &b | u AUTH u x | u PUBLISH a:1 1
        u PUBLISH c 2 | u SPUBLISH c 3 | u SUBSCRIBE b c | u SSUBSCRIBE c | u PSUBSCRIBE a:1*
        u UNSUBSCRIBE c | u MULTI | u PUBLISH c 4 | u EXEC
        u EVAL "return redis.pcall('publish','c',5)" 0 | p ACL DRYRUN u PUBLISH c 6
        p ACL DRYRUN u SUBSCRIBE b | u PSUBSCRIBE a:* | u SUBSCRIBE b | p PUBLISH a:2 7""",
}


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_all_connections_get_the_bytes_that_redis_sends(real, name: str, protocol: int) -> None:
    steps = CONVERSATIONS[name]
    if protocol == 3:  # its subscribers may send anything, also what has other replies
        steps = steps.replace("| a CLIENT ID ", "")
    compare(real, steps, protocol)
