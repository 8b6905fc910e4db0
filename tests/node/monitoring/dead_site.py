"""A simulated cluster in which tests set jobs aside, and put them back."""

from typing import Any

from eraft._impl import resp
from eraft.jobs import dead_jobs
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries import LIBRARIES, layout_of
from eraft.jobs.requeueing import Call, Refusal, Requeuer
from eraft.node.monitoring.queues.local_client import _parse
from eraft.tools.cluster_client.admin import encode
from tests.jobs.dead import set_aside
from tests.node.monitoring.site import Site
from tests.node.relay.fronts import answer


class DeadSite(Site):
    def __init__(self, mode: str = "standalone", groups: int = 1) -> None:
        super().__init__(mode, groups)
        self.standalone = mode == "standalone"

    def set_aside(self, queue: bytes, job: bytes, *how: str, **options: Any) -> None:
        commands = set_aside(queue, job, *how, standalone=self.standalone, **options)
        self.do(*(encode(*it) for it in commands))

    def dead(self) -> dict[tuple[str, str], int]:
        """Return the numbers of dead jobs, by library and queue."""
        return {(it["library"], it["name"]): it["dead"] for it in self.rows() if it["dead"]}

    def rows(self) -> list[dict]:
        self.queues()
        return self.page()["job_queues"]

    def jobs(self, library: str, queue: str, state: str = "dead", text: str = "", **who) -> Any:
        node_id = 0 if self.standalone else self.client.node_id
        return self.admin("JOBS", 0, library, queue, state, text, "", node_id=node_id, **who)

    def restart(self) -> None:
        for node_id in self.world.ids:
            self.world.stop(node_id)
        for node_id in self.world.ids:
            self.start(node_id)
        self.world.until(lambda: self.world.ready(1))
        self.client = self.world.connect(self.world.leader(1))

    def call(self, command: list[bytes]) -> Any:
        reply, _ = _parse(bytearray(answer(self.world, self.client, encode(*command))), 0)
        if type(reply) is resp.ReplyError:
            raise Refusal(reply.decode())
        return reply

    def ask(self, command: str) -> Any:
        return self.call(command.encode().split(b" "))

    def requeuer(self, queue: QueueId, call: Call | None = None) -> Requeuer:
        sources = dead_jobs.sources_of(layout_of(queue), standalone=self.standalone)
        return Requeuer(call or self.call, LIBRARIES[queue.library], sources)
