"""An application with the stock client: it writes until SIGTERM, and then reads all of it back.

Usage: application.py MODE URL [COUNT]. With COUNT it only reads so many keys. Each acknowledged
write prints a dot, and the last line is the number of keys, all of which are there.
"""

import signal
import sys
import threading
import time
from collections.abc import Callable

from redis import Redis, RedisCluster
from redis.exceptions import RedisClusterException, RedisError

PAUSE_S = 0.02


def retried(command: Callable[..., object], *arguments: object) -> object:
    while True:
        try:
            return command(*arguments)
        except (RedisError, RedisClusterException) as error:
            print(f"\n{error!r}", flush=True)
            time.sleep(10 * PAUSE_S)


def read(client: Redis | RedisCluster, count: int) -> list[bytes]:
    """Use a pipeline, as thousands of round trips take minutes on a busy machine."""
    with client.pipeline(transaction=False) as pipeline:
        for it in range(count):
            pipeline.get(f"key{it}")
        return pipeline.execute()


def main(mode: str, url: str, given: str = "") -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    kind = {"standalone": Redis, "cluster": RedisCluster}[mode]
    client = kind.from_url(url, socket_timeout=5, socket_connect_timeout=1)
    count = int(given or 0)
    while not given and not stopping.wait(PAUSE_S):
        retried(client.set, f"key{count}", count)
        count += 1
        print(".", end="", flush=True)
    values = retried(read, client, count)
    assert values == [b"%d" % it for it in range(count)], values
    print(f"\n{count}")


if __name__ == "__main__":
    main(*sys.argv[1:])
