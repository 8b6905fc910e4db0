"""Sidekiq's script that takes a due job out of a sorted set, and three jobs for it."""

from tests.node.relay.fronts import replies
from tests.sim.conversation import encoded

SIDEKIQ_6 = b"""
local key, now = KEYS[1], ARGV[1]
local jobs = redis.call("zrangebyscore", key, "-inf", now, "limit", 0, 1)
if jobs[1] then
  redis.call("zrem", key, jobs[1])
  return jobs[1]
end"""
SIDEKIQ_7 = SIDEKIQ_6.replace(b'"zrangebyscore"', b'"zrange"').replace(b'"li', b'"byscore", "li')
LIBRARY = b"#!lua name=jobs\nredis.register_function('due', function(KEYS, ARGV) %b end)"
FILL, READ = "ZADD z 1.5 a 2 b 99 late", "ZRANGE z 0 -1 WITHSCORES"
ALL = replies([b"a", b"1.5", b"b", b"2", b"late", b"99"])
REST = replies([b"b", b"2", b"late", b"99"])
A, B = replies(b"a"), replies(b"b")


def script(text: bytes = SIDEKIQ_6, key: bytes = b"z") -> bytes:
    return encoded(b"EVAL", text, b"1", key, b"5")


def set_redeliver(world, ask, mode):
    ask(f"CONFIG SET redeliver {mode}")
    world.until(lambda: all(it.service.context.redeliver == mode for it in world.nodes.values()))
