"""A simulated cluster whose database 1 has a size."""

from eraft import databases, limits
from eraft.diagnosis import usage_problems
from eraft.shardkv import replay
from eraft.storage import rows as layout
from eraft.tools.cluster_client.admin import encode
from tests.node.monitoring.site import SAMPLE, Site
from tests.node.relay.fronts import OK, replies, shard_of
from tests.sim.conversation import encoded

SIZE = 200 * limits.KIB
VALUE = "v" * 1000
BUCKET = databases.BUCKET_OF[1]
SPARING = "cache-databases"
OOM = b"-OOM command not allowed when used memory > 'maxmemory'. Database 1 has a size of "


class CacheSite(Site):
    """A client of database 1."""

    def __init__(
        self, monkeypatch, groups: int = 1, size_bytes: int = SIZE, policy: str = SPARING
    ) -> None:
        super().__init__(groups=groups)
        self.policy = policy
        self._monkeypatch = monkeypatch
        monkeypatch.setattr(limits, "MIN_DATABASE_BYTES", 1)
        self.written = 0
        self.do("SELECT 1")
        if size_bytes:
            self.declare(f"1={size_bytes}")

    def ask(self, *commands: str | bytes) -> bytes:
        """Return the replies. The nodes keep sampling meanwhile, as evictions may need that."""
        end = replies(b"end")
        self.client.send(*commands, "ECHO end")
        self.world.settle()
        for _ in range(400):
            if self.client.received.endswith(end):
                received, self.client.received = self.client.received, b""
                return received.removesuffix(end)
            self.tick(1)
        raise AssertionError("the replies did not come")

    def do(self, *commands: str | bytes) -> bytes:
        words = (encode(*it.split(" ")) if isinstance(it, str) else it for it in commands)
        received = self.ask(*words)
        assert b"\n-" not in b"\n" + received, received[:300]
        return received

    def begin_import(self, *commands: str | bytes) -> None:
        """Set the checkpoint of a live import. This client may still write, as the importer may."""
        self._monkeypatch.setattr(replay, "refuses", lambda _write: False)
        self.do("SET __eraft_replay__ 1", *commands)

    def set_caches(self, value: str) -> bytes:
        """Give sizes to databases, as in `1=2gb 3=16mb`, with the policy of this site."""
        if self.policy == SPARING:
            return self.configure("cache-databases", value)
        words = (f"{it}:{self.policy}" for it in value.split())
        return self.configure("database-sizes", " ".join(words))

    def configure(self, name: str, value: str) -> bytes:
        return self.ask(encoded(b"CONFIG", b"SET", name.encode(), value.encode()))

    def declare(self, value: str) -> None:
        assert self.set_caches(value) == OK
        self.tick(SAMPLE + 1)

    def write(self, times: float = 3, command: str = f"SET page:# {VALUE} EX 9000") -> int:
        """Write a multiple of the cache's size; return the largest size that it had."""
        peak_bytes = 0
        for _ in range(int(times * SIZE / len(VALUE) / 10)):
            self.do(*(command.replace("#", str(self.written + n)) for n in range(10)))
            self.written += 10
            peak_bytes = max(peak_bytes, self.size_bytes())
        self.tick(3)
        return peak_bytes

    def fill(self, command: str = f"SET kept:# {VALUE}") -> bytes:
        """Write until that is refused, and return the error."""
        for _ in range(5 * SIZE // 100):
            reply = self.ask(encode(*command.replace("#", str(self.written)).split(" ")))
            if reply.startswith(b"-"):
                return reply
            self.written += 1
            if self.written % 10 == 0:
                self.tick(1)
            assert self.size_bytes() < 3 * SIZE
        raise AssertionError("no write is refused")

    def size_bytes(self) -> int:
        rows = shard_of(self.world, 1).rows
        kinds = layout.DATA, layout.PAGE
        spans = (layout.bucket_range(rows.generation, it, BUCKET, BUCKET) for it in kinds)
        return sum(len(key) + len(row) for it in spans for key, row in rows.scan(*it))

    def count(self, *keys: str) -> int:
        return int(self.do(f"EXISTS {' '.join(keys)}")[1:])

    def measure(self, above_moves_bytes: int, *node_ids: int) -> None:
        for node_id in node_ids or self.world.ids:
            with self.world.acting(node_id) as node:
                node.on_free_disk(node.disk_space.budget.move_mark_bytes + above_moves_bytes)
        self.tick(SAMPLE + 5)

    def problems(self) -> str:
        self.tick(2 * SAMPLE)
        found = usage_problems.find(self.page(), standalone=True)
        return " ".join(f"{it.what} {it.todo}" for it, _ in found)


def pages(first: int, end: int) -> list[str]:
    return [f"page:{n}" for n in range(first, end)]
