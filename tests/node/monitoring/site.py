"""A simulated cluster whose nodes sample their queues, and a client of it."""

import json
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from eraft import limits
from eraft.node.admin.admin_client import AdminClient
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.monitoring.metrics import Exposition
from eraft.node.monitoring.overview import Overview
from eraft.tools.cluster_client.admin import encode
from tests.node.monitoring.watched import Watched
from tests.node.relay.fronts import answer, leader_of
from tests.sim.opening import opened

SAMPLE = round(limits.USAGE_SAMPLE_S / limits.TICK_S)


class Site(Watched):
    """A cluster whose nodes all watch, and a client of it."""

    def __init__(self, mode: str = "standalone", groups: int = 1) -> None:
        self.world = opened(groups, 3, mode=mode)
        self.watches = {it: Watch(node) for it, node in self.world.nodes.items()}
        self.tick(3 * SAMPLE)
        self.node_id = self.world.others(self.world.leader(1))[0] if groups == 1 else 1
        self.client = self.world.connect(
            self.node_id if mode == "standalone" else self.world.leader(1)
        )

    def do(self, *commands: str | bytes) -> bytes:
        encoded = (encode(*it.split(" ")) if isinstance(it, str) else it for it in commands)
        replies = answer(self.world, self.client, *encoded)
        assert b"\n-" not in b"\n" + replies, replies
        return replies

    def run(self, *commands: str | bytes, samples: int = 8) -> None:
        """Send the commands before each sample; `#` stands for its number."""
        for n in range(samples):
            self.do(*(it.replace("#", str(n)) if isinstance(it, str) else it for it in commands))
            self.tick(SAMPLE)

    def wait(self, command: str | bytes) -> None:
        """Let another client block."""
        self.world.connect(self.client.node_id).send(command)
        self.tick(2)

    def visit(self, *keys: str) -> None:
        """Let a worker wait on some lists for long enough to be seen, and leave."""
        self.wait(f"BRPOP {' '.join(keys)} {limits.USAGE_SAMPLE_S + 1}")
        self.tick(2 * SAMPLE)

    def page(self, user: bytes | None = None) -> dict:
        node = self.world.nodes[self.node_id]
        return json.loads(Overview(node, self.watches[self.node_id]).body(self._reader(user)))

    def _reader(self, user: bytes | None):
        return user and self.world.nodes[self.node_id].authenticator.accounts[user].permissions

    def queues(self) -> dict[str, dict]:
        self.tick(3 * SAMPLE)
        return {it["name"]: it for it in self.page()["job_queues"]}

    def stuck(self) -> set[str]:
        return {name for name, it in self.queues().items() if it["stuck_s"] is not None}

    def collections(self) -> dict[str, dict]:
        self.tick(3 * SAMPLE)
        return {it["name"]: it for it in self.page()["queues"]}

    def admin(self, *words: str | bytes | int, user: str = "", node_id: int = 0) -> Any:
        """Return the JSON reply of an admin port, or the text of its error."""
        node_id, world = node_id or self.node_id, self.world
        node, watch = world.nodes[node_id], self.watches[node_id]
        client = AdminClient(node, lambda: None, lambda *_: None, watch=watch)
        for command in (("AUTH", user or "default", "any"), words):
            with world.acting(node_id):
                client.receive(encode(*command))
            world.until(lambda: bool(client.replies.output))
            reply = client.replies.take()
            world.settle()
        return reply.decode() if reply[:1] == b"-" else json.loads(reply.partition(b"\r\n")[2])

    def metrics(self, user: bytes | None = None, node_id: int = 0) -> dict[str, list]:
        leader, texts = node_id or leader_of(self.world), []
        with self.world.acting(leader) as node:
            Exposition(node, self.watches[leader]).get(texts.append, self._reader(user))
        self.world.until(lambda: bool(texts))
        return {it.name: it.samples for it in text_string_to_metric_families(texts[0].decode())}


def jobs(count: int, job: str = "j") -> str:
    return " ".join([job] * count)
