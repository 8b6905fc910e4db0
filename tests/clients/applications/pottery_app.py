"""Uses pottery with its defaults, before and after a leader's death.

Usage: pottery_app.py HOST:PORT. It prints a line when the leader may die, and then reads one.
"""

import sys

import pottery
from redis import Redis

ITEMS = 300

redis = Redis.from_url(f"redis://{sys.argv[1]}")
seen = pottery.BloomFilter(num_elements=1_000_000, false_positives=0.001, redis=redis, key="seen")
sketch = pottery.HyperLogLog(redis=redis, key="sketch")
counter = pottery.RedisCounter(redis=redis, key="counter")
queue = pottery.RedisSimpleQueue(redis=redis, key="queue")
ids = pottery.NextID(key="ids", masters={redis})
for rounds in (1, 2):
    items = range(ITEMS * rounds)
    with pottery.Redlock(key="lock", masters={redis}):
        seen.update(items)
        sketch.update(items)
        counter.update({"a": 2, "b": 1})
        queue.put(next(ids))
    assert all(seen.contains_many(*items))
    assert -1 not in seen
    assert abs(len(sketch) - len(items)) < 20
    assert counter.most_common(1) == [("a", 2 * rounds)]
    if rounds == 1:
        print("ready", flush=True)
        input()
assert [queue.get(), queue.get()] == [1, 2]
