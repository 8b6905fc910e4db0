"""Random requests near all limits, which are scaled down: see test_limits_together.py.

Usage: python -m tests.node.clients.near_limits FIRST_SEED SEEDS

Modules read some limits when they are imported, so this needs a process of its own.
"""

import io
import json
import logging
import re
import sys
from collections import Counter
from random import Random

from eraft import limits

DIVISOR = 64
SIZES = """
    VALUE_SIZE LARGEST_VALUE KEY_SIZE COMMAND_SIZE TRANSACTION TRANSACTION_WORK TOKEN_REPLIES
    REPLY_SIZE RESERVED_REPLY ENTRY_REPLY REPLY_PIECE CLIENT_OUTPUT CLIENT_MEMORY ENTRY_TARGET
    ENTRY_SIZE ENTRY_COMMAND UNAPPLIED UNCOMMITTED PEER_FRAME PEER_FRAME_TARGET CACHED_ROW
    CHEAP_WRITE EXPENSIVE_WRITE COMMAND_WORK REQUEST_WORK APPLY_WORK READ_WORK
    ANSWER_WORK WATCHED FAST_CALLS WRITE_SET
"""
SIZES = [f"{name}_BYTES" for name in SIZES.split()]
COUNTS = ["COMMAND_KEYS", "TRANSACTION_COMMANDS", "TRANSACTION_SCRIPTS", "WATCHED_KEYS"]

SCRIPT = b"""
local replies = {}
for n, command in ipairs(cjson.decode(ARGV[1])) do
  for place, word in ipairs(command) do
    if type(word) == 'number' then command[place] = string.rep('x', word) end
  end
  replies[n] = redis.call(unpack(command))
end
return replies
"""
"""Executes commands, in which a number stands for a value of that size."""


class Error(bytes):
    """An error reply."""


def read_reply(stream):
    line = stream.readline()
    mark, rest = line[:1], line[1:-2]
    if mark in (b"$", b"*") and rest == b"-1":
        return None
    if mark == b"$":
        return stream.read(int(rest) + 2)[:-2]
    if mark == b"*":
        return [read_reply(stream) for _ in range(int(rest))]
    return {b"+": bytes, b"-": Error, b":": int}[mark](rest)


TOO_LARGE = "the error of Redis"


def as_in_model(reply):
    """Return a reply with TOO_LARGE for each error that Redis would give too."""
    if isinstance(reply, list):
        return list(map(as_in_model, reply))
    return TOO_LARGE if isinstance(reply, Error) and b"string exceeds" in reply else reply


def words(command):
    return [b"x" * it if isinstance(it, int) else it.encode("latin-1") for it in command]


def execute(values, command):
    """Return the reply of a store that has only the limit of Redis on strings."""
    if command[0] == "EVAL":
        replies = []
        for inner in command[1]:
            replies.append(execute(values, inner))
            if replies[-1] is TOO_LARGE:  # the script ends, and keeps its writes
                return TOO_LARGE
        return replies
    name, key, *args = words(command)
    old = values.get(key)
    if name == b"MGET":
        return [values.get(it) for it in (key, *args)]
    if name == b"GETDEL":
        values.pop(key, None)
    elif name in (b"SET", b"GETSET"):
        values[key] = args[0]
    elif name == b"APPEND":
        if len(old or b"") + len(args[0]) > limits.PAGED_STRING_BYTES:
            return TOO_LARGE
        values[key] = (old or b"") + args[0]
        return len(values[key])
    return b"OK" if name == b"SET" and len(args) == 1 else old


class Client:
    """Sends pipelines on keys of its own, and knows what they have to hold."""

    def __init__(self, conversation, tag, rng):
        self.conversation, self.tag, self.rng = conversation, tag, rng
        self.values = {}
        self.expected = []
        """Each request: its number of replies, its commands, whether it is a transaction."""
        self.tokens = 0

    def near(self, names):
        """Return about a limit, or a fraction of it of which few reach it together."""
        rng = self.rng
        part = getattr(limits, rng.choice(names)) // rng.choice((1, 1, 2, 3, 4, 5))
        return max(1, part + rng.choice((-40, -1, 0, 0, 1, 40)))

    def key(self):
        key = f"{self.tag}{self.rng.randrange(3)}"
        return key.ljust(self.near(["KEY_SIZE_BYTES"]), "k") if self.rng.random() < 0.01 else key

    def command(self, size_bytes):
        rng = self.rng
        name = rng.choice(["SET", "SET", "APPEND", "GETSET", "GET", "GETEX", "GETDEL", "MGET"])
        if name == "MGET":
            count = self.near(["COMMAND_KEYS"]) if rng.random() < 0.1 else rng.randint(1, 4)
            return [name, *(self.key() for _ in range(count))]
        value = [size_bytes] if name in ("SET", "APPEND", "GETSET") else []
        return [name, self.key(), *value, *["GET"] * (name == "SET" and rng.random() < 0.3)]

    def size(self):
        return min(self.near(SIZES), limits.VALUE_SIZE_BYTES)

    def commands(self):
        rng = self.rng
        if rng.random() < 0.1:
            return [["SET", self.key(), 1] for _ in range(self.near(COUNTS))]
        if rng.random() < 0.2:  # writes and replies that are both large
            size_bytes = rng.choice((limits.VALUE_SIZE_BYTES, limits.LARGEST_VALUE_BYTES))
            keys = [self.key() for _ in range(rng.choice((2, 2, 3)))]
            sets = [["SET", key, size_bytes - rng.randrange(9000)] for key in keys]
            return sets + [["GET", sets[0][1]]] * rng.randint(1, 5)
        return [self.command(self.size()) for _ in range(rng.randint(1, 9))]

    def request(self):
        """Return the commands of a request as they are sent."""
        rng = self.rng
        self.tokens += 1
        once = ["ERAFT.ONCE", self.tag, str(self.tokens)] * (rng.random() < 0.4)
        kind = rng.choice(["single", "script", "transaction", "transaction"])
        if kind != "transaction":
            command = ["EVAL", self.commands()] if kind == "script" else self.command(self.size())
            self.expected.append((1, [command], False))
            return [once + self.sent(command)]
        commands = self.commands()
        if rng.random() < 0.3:
            scripts = self.near(["TRANSACTION_SCRIPTS"]) if rng.random() < 0.1 else 1
            commands += [["EVAL", [self.command(self.size())]] for _ in range(scripts)]
        sent = [["MULTI"], *[once] * bool(once), *map(self.sent, commands), ["EXEC"]]
        if not once and rng.random() < 0.4:
            size_bytes = rng.choice((1, limits.KEY_SIZE_BYTES))
            for part in range(rng.choice((1, 1, 4, 5))):
                keys = (f"{self.tag}{part}.{n}" for n in range(limits.WATCHED_KEYS // 4))
                sent.insert(0, ["WATCH", *(key.ljust(size_bytes) for key in keys)])
        self.expected.append((len(sent), commands, True))
        return sent

    def sent(self, command):
        if command[0] != "EVAL":
            return command
        return ["EVAL", SCRIPT.decode(), "1", self.tag, json.dumps(command[1])]

    def check(self, errors):
        """Compare all replies with those of a store that executes no request that fails."""
        assert not self.conversation.closed, self.conversation.closed
        stream, self.conversation.received = io.BytesIO(self.conversation.received), b""
        for count, commands, is_transaction in self.expected:
            *others, reply = [read_reply(stream) for _ in range(count)]
            failed = [it for it in (*others, reply) if isinstance(it, Error)]
            errors.update(re.sub(rb"\d+", b"N", it[:56]).decode() for it in failed)
            reply = as_in_model(reply)
            only_reads = all(it[0] in ("GET", "MGET") for it in commands)
            if isinstance(reply, Error) or (is_transaction and (reply is None or only_reads)):
                continue
            wanted = [execute(self.values, it) for it in commands]
            is_right = (reply[-len(wanted) :] if is_transaction else [reply]) == wanted
            assert is_right, (
                f"{str(commands)[:400]} got {re.sub('x{9,}', 'x...', str(reply))[:400]}"
            )
            errors["none"] += 1
        self.expected.clear()


def run(seed, errors):
    from tests.sim.conditions import Conditions
    from tests.sim.conversation import encoded
    from tests.sim.opening import opened

    rng = Random(seed)
    world = opened(seed=seed, conditions=Conditions(network_us=(50, 300), disk_us=(50, 300)))
    clients = [Client(world.connect(world.leader(1)), f"{{{n}}}", rng) for n in range(4)]
    # No client enlarges the values of another, so admission alone has to keep the replies small.
    clients[0].conversation.client.memory.output_limit_bytes = limits.CLIENT_OUTPUT_BYTES
    for _ in range(25):
        for client in clients:
            requests = [it for _ in range(rng.randint(1, 5)) for it in client.request()]
            requests.append(["MGET", f"{client.tag}0", f"{client.tag}1", f"{client.tag}2"])
            client.expected.append((1, requests[-1:], False))
            client.conversation.send(b"".join(encoded(*words(it)) for it in requests))
        world.until(lambda: all(it.conversation.client.answered for it in clients))
        for client in clients:
            client.check(errors)


if __name__ == "__main__":
    for name in SIZES + COUNTS:
        setattr(limits, name, getattr(limits, name) // DIVISOR)
    limits.PAGED_STRING_BYTES = limits.LARGEST_VALUE_BYTES  # or no APPEND would reach it
    limits.PLAIN_STRING_BYTES = limits.VALUE_SIZE_BYTES // 2
    limits.PAGE_BYTES, limits.STRING_PIECE_BYTES = 160, 36  # a root has to be a cached row
    limits.TRANSACTION_COMMANDS //= 8  # so that requests of large commands reach it, too
    limits.SCRIPT_TIME_S = limits.TRANSACTION_SCRIPTS_S = limits.SCRIPT_COMPILE_S = 60
    from eraft.node.shards import script_calls, script_queue  # only now: imports copy limits

    script_calls.CALL_WORK_BYTES //= DIVISOR
    script_queue.SCRIPT_WORK_BYTES //= DIVISOR
    logging.disable(logging.WARNING)
    seen = Counter()
    first, count = map(int, sys.argv[1:])
    for seed in range(first, first + count):
        print("seed", seed, file=sys.stderr)
        run(seed, seen)
    print(json.dumps(seen, indent=1))
