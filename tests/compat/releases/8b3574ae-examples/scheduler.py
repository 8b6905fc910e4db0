import asyncio
import logging
import os
import time

from fastapi import Body, FastAPI

from eraft.objects import Dict, Member, Queue, Receipt, write


class Jobs(Queue[tuple[str, str]]):
    @write
    def add(self, name: str, text: str, delay_s: float) -> None:
        if Dict[str, bool](self, "names").compare_and_set(name, None, True):
            self.put((name, text), delay_s)


logging.basicConfig(level=logging.INFO)
logger = logging.getLogger("scheduler")
node_id = int(os.environ["NODE_ID"])
peers = {int(n): at for n, at in (it.split("=") for it in os.environ["PEERS"].split(","))}
member = Member(node_id, peers, f"./n{node_id}", classes=[Jobs])
jobs = Jobs(member, "jobs")
app = FastAPI(lifespan=member.lifespan)


@app.put("/jobs/{name}")
async def add_job(name: str, text: str = Body(), delay_s: float = Body(0, ge=0)) -> None:
    await jobs.add.aio(name, text, delay_s)


def run_job(receipt: Receipt, job: tuple[str, str]) -> None:
    logger.info("running %s: %s", *job)
    time.sleep(0.1)  # The real work goes here. It may block, as it runs in a thread.
    jobs.ack(receipt)


@member.on_leader
async def run_due_jobs() -> None:
    while True:
        await asyncio.to_thread(run_job, *await jobs.claim.aio(lease_s=10))
