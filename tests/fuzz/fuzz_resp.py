"""Fuzz target for the RESP parser: a client's bytes, and changes of the node between them."""

from collections.abc import Callable
from functools import partial
from types import ModuleType
from typing import Any, Final

from eraft import databases, limits
from eraft._core.client import resp as compiled
from eraft._pure.client import resp as pure
from eraft._pure.kv.row_codec import data_key
from eraft._shared.pending_replies import Queue
from eraft.types import BUCKETS
from tests.fuzz.client_commands import EXAMPLES, canonical, command_table, key_patterns
from tests.fuzz.inputs import Target, number, steps
from tests.fuzz.oracle import same
from tests.hot.parsing import PREFIXES

_LIMITS: Final = 200, 420, 36, 64
"""Bytes of a value and of a command, arguments, and bytes of a line: small enough to be reached."""
_BATCH_BYTES: Final = 300
_RELAYED_BYTES: Final = 6 * limits.RELAY_COMMAND_BYTES
_REDIRECTS: Final = dict.fromkeys(range(0, BUCKETS, 3), b"-MOVED 1 a:1\r\n")


class _Connection:
    """The parser of one twin, on a node that leads two groups. Its methods are the steps."""

    def __init__(self, resp: ModuleType) -> None:
        self._resp = resp
        self._admit = bytearray(b"\1\2") * (BUCKETS // 2)
        self._batches = [resp.WriteBatch(prefix, _BATCH_BYTES) for prefix in PREFIXES]
        for batch in self._batches:
            batch.large_rows = {data_key(batch.prefix, b"a")}
            batch.bucket_states = bytearray(b"\1") * BUCKETS
        self._parser = resp.Parser(
            command_table(resp), self._admit, [None, *self._batches], *_LIMITS
        )
        self._parser.relayed = tuple(resp.WriteBatch(b"", _RELAYED_BYTES) for _ in range(2))
        self._batches += self._parser.relayed
        self._parser.admits_multi = True
        self._parser.replies = Queue(resp, print, print, print, print)

    def observe(self, action: Callable[..., Any], argument: bytes) -> Any:
        """Take a step, and return its result and the state after it."""
        result, parser = action(self, argument), self._parser
        if parser.tag:  # only the reads of cluster mode are counted as riding or pending
            parser.replies.riding = 0
        batches = [(it.size_bytes, it.full, it.large_rows) for it in self._batches]
        sizes = parser.buffered_bytes, parser.reserved_bytes
        return result, parser.stopped, sizes, parser.last_fast_command, batches

    def statistics(self) -> Any:
        calls = self._parser.calls.items()
        return {name: (it.admitted, it.extended, it.redirected) for name, it in calls}

    def receive(self, data: bytes) -> Any:
        return self._parser.feed_and_parse(data, False)

    def receive_commands(self, text: bytes, reads_pending: bool = False) -> Any:
        return self._parser.feed_and_parse(canonical(text), reads_pending and not self._parser.tag)

    def receive_in_pieces(self, text: bytes) -> Any:
        data = canonical(text)
        size = len(data) // 8 + 1
        return [self.receive(data[at : at + size]) for at in range(0, len(data), size)]

    def buffer_input(self, data: bytes) -> None:
        self._parser.feed(data)

    def resume(self, _: bytes) -> Any:
        return self._parser.parse(False)

    def take_batches(self, _: bytes) -> Any:
        return [(batch.count, batch.take(1)) for batch in self._batches]

    def change_routes(self, argument: bytes) -> None:
        self._admit[:] = bytes([number(argument) % 4, 2]) * (BUCKETS // 2)
        self._parser.redirects = _REDIRECTS

    def change_prefixes(self, argument: bytes) -> None:
        prefixes = ((), (b"a",), (b"b", b"{a}"))[number(argument) % 3]
        self._parser.table = command_table(self._resp, prefixes)

    def change_patterns(self, argument: bytes) -> None:
        self._parser.table = command_table(self._resp, (), key_patterns(argument))

    def change_unanswered(self, argument: bytes) -> None:
        """Choose the groups of the unanswered writes and riding reads, by two digits."""
        replies = self._parser.replies
        replies.writing, replies.riding = number(argument) // 10 % 3, number(argument) % 10 % 3

    def select(self, argument: bytes) -> None:
        """Relay commands to a database from now on."""
        self._parser.tag = databases.TAGS[number(argument) % databases.DATABASES]

    def change_relayed(self, argument: bytes) -> None:
        """Choose the queue of the unanswered relayed commands."""
        self._parser.replies.writing = self._resp.RELAYED_WRITES + number(argument) % 3

    def change_reserved(self, argument: bytes) -> None:
        self._parser.reserved_bytes = max(0, limits.RESERVED_REPLY_BYTES - number(argument))

    def change_moves(self, argument: bytes) -> None:
        for batch in self._batches[: len(PREFIXES)]:
            batch.bucket_states[:] = bytes([1, number(argument) % 4]) * (BUCKETS // 2)

    def raise_limits(self, _: bytes) -> None:
        self._parser.limit(2**20, 2**20, 2**20)

    def toggle_fast_path(self, _: bytes) -> None:
        self._parser.fast = not self._parser.fast

    def toggle_transaction(self, _: bytes) -> Any:
        parser = self._parser
        queue, parser.queue_bucket = parser.queue, -1
        parser.queue = self._resp.WriteBatch(b"", _BATCH_BYTES) if queue is None else None
        return None if queue is None else queue.take(0)


_ACTIONS: Final[dict[bytes, Callable[[_Connection, bytes], Any]]] = {
    b"r": _Connection.receive,
    b"c": _Connection.receive_commands,
    b"w": partial(_Connection.receive_commands, reads_pending=True),
    b"s": _Connection.receive_in_pieces,
    b"f": _Connection.buffer_input,
    b"p": _Connection.resume,
    b"t": _Connection.take_batches,
    b"a": _Connection.change_routes,
    b"k": _Connection.change_prefixes,
    b"g": _Connection.change_patterns,
    b"u": _Connection.change_unanswered,
    b"d": _Connection.select,
    b"q": _Connection.change_relayed,
    b"v": _Connection.change_reserved,
    b"b": _Connection.change_moves,
    b"l": _Connection.raise_limits,
    b"o": _Connection.toggle_fast_path,
    b"m": _Connection.toggle_transaction,
}


def check(data: bytes) -> None:
    twins = _Connection(compiled), _Connection(pure)
    for action, argument in steps(data + b"|~p|~t", _ACTIONS):
        same(twins, _Connection.observe, action, argument)
    same(twins, _Connection.statistics)


TARGET: Final = Target(
    check,
    [
        *(b"|~c" + b";".join(EXAMPLES[at : at + 4]) for at in range(0, len(EXAMPLES), 4)),
        b"|~r*3\r\n$3\r\nSET\r\n$1\r\na\r|~r\n$2\r\nxy\r\n*2\r\n$3\r\nget\r\n$1\r\nb\r\n",
        b"|~f*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n|~p|~r\x16\x03",
        b"|~rSET a \"b\\x41\\n\" \r\nget 'a\\'b'\n|~p|~rPOST / HTTP/1.1\r\nHost: a\r\n",
        b"|~cMULTI;SET a 1;INCR a;APPEND a x;EXEC|~t|~cmulti;set b 1;exec;GET b",
        b"|~cERAFT.ONCE b token INCRBY b 5;ERAFT.ONCE a token SET a 1 GET",
        b"|~r" + canonical(b"MULTI;SET b 1;EXEC;ERAFT.ONCE b t DEL b"),
        b"|~m|~cSET a 1;GET a;DEL a;SET b 1|~m|~p",
        b"|~sMSET a 1 {a}x 2;MGET a {a}x;SET b *200;PING",
        b"|~l|~cMULTI;SET b *16350;APPEND b x;EXEC|~t|~cERAFT.ONCE b t APPEND b *16300",
        b"|~l|~cSET b *16384;APPEND b x|~t|~sSET *65536 1|~t|~cSET b *131040",
        b"|~rMULTI\r\n" + canonical(b"SET b 1;EXEC") + b"|~p|~rERAFT.ONCE b t INCR b\n",
        b"|~a0|~cSET b 1;GET c;GET d;GET f|~k1|~cSET a 1|~o|~wSET a 2|~p",
        b"|~cGET b;TTL b;SET b 1;GET b;EXISTS b;PTTL b;SET c 1;GET a;PING|~u11|~p|~u22|~sGET c",
        b"|~u20|~v20000|~cGET c;GET c;GET c|~b2|~v99999|~p|~cGET c;DEL c|~u10|~rGET b\n",
        b"|~cMULTI;GET b;SET b 1 GET;TTL b;EXEC;GET b|~t|~sGET b;GET b;GET b;INCR b",
        b"|~g~*ey:* %R~b?[a-c]* %W~c[^x]\\*|~cGET key:1;SET b1a 1;GET b1a;SET cy* 1 GET|~p|~p",
        b"|~l|~g~x*x ~{a}*?|~cGET *255;MGET {a}x {a};SET  1|~p|~cMULTI;GET xx;DEL xx;EXEC",
        *(b"|~d9|~c" + b";".join(EXAMPLES[at : at + 4]) for at in range(0, len(EXAMPLES), 4)),
        b"|~d0|~cGET a;TTL b;MSET *95 1 b 2;GET b;MGET a b|~p|~q1|~sGET c;DEL c|~q0|~rGET b\n",
        b"|~d15|~cMULTI;SET a 1;GET b;MSET *4 1 c 2;APPEND a x;EXEC|~q1|~cmulti;get b;exec",
        b"|~d1|~k1|~cMULTI;DEL a ab;EXEC;ERAFT.ONCE a t INCR a|~p|~cMULTI;DEL a b;EXEC",
        b"|~d1|~r" + canonical(b"GET a;MULTI;SET b 1;EXEC;MULTI;EXEC"),
        b"|~d10|~m|~cSET a 1;GET b;APPEND c *200;DEL a|~m|~p",
        b"|~d2|~l|~cSET *65500 1|~t|~cMULTI;DEL *65530;EXEC|~t|~cMULTI;SET a *16350;EXEC",
    ],
)
