"""A replicated job scheduler behind FastAPI. Any member takes jobs, and the leader runs them.

    export PEERS=1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003
    NODE_ID=1 uvicorn scheduler:app --port 8001                  (and likewise for 2 and 3)

A job runs at least once: if its leader dies, the next leader runs it again when its lease is over.
"""

# FastAPI is no dependency of eraft, so its types may be missing.
# mypy: disable-error-code="import-not-found, untyped-decorator, misc"

import asyncio
import json
import logging
import os
import signal
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from typing import Any

from fastapi import FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field

from eraft.errors import NotApplied, RequestError
from eraft.host import Host, ReplicaRows

GID = 1
LEASE_MS = 10_000
POLL_S = 0.1

logger = logging.getLogger("scheduler")


class Jobs:
    """The state machine: a row `job/NAME` for each job, and `due/TIME/NAME` until it is done."""

    def __init__(self, gid: int, rows: ReplicaRows) -> None:
        """All state is in the rows."""

    def apply(
        self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: list[Any] | None
    ) -> None:
        job = None
        match json.loads(payload):
            case ["add", name, text, due_ms]:
                job = self.job(rows, name)
                if job is None:  # so a client may repeat its request
                    job = {"name": name, "text": text, "due_ms": due_ms, "runs": 0, "done": False}
                    self.save(rows, job)
            case ["claim", now_ms]:
                if job := self.first_due(rows, now_ms):
                    self.update(rows, job, due_ms=now_ms + LEASE_MS, runs=job["runs"] + 1)
            case ["finish", name]:
                if job := self.job(rows, name):
                    self.update(rows, job, done=True)
        if replies is not None:
            replies.append(job)

    def job(self, rows: ReplicaRows, name: str) -> Any:
        row = rows.get(b"job/" + name.encode())
        return None if row is None else json.loads(row)

    def first_due(self, rows: ReplicaRows, now_ms: int) -> Any:
        with closing(rows.scan(b"due/", b"due/%020d" % (now_ms + 1))) as due:
            return next((self.job(rows, name.decode()) for _, name in due), None)

    def update(self, rows: ReplicaRows, job: dict[str, Any], **changes: Any) -> None:
        rows.delete(due_key(job))
        job.update(changes)
        self.save(rows, job)

    def save(self, rows: ReplicaRows, job: dict[str, Any]) -> None:
        rows.put(b"job/" + job["name"].encode(), json.dumps(job).encode())
        if not job["done"]:
            rows.put(due_key(job), job["name"].encode())


def due_key(job: dict[str, Any]) -> bytes:
    return b"due/%020d/%b" % (job["due_ms"], job["name"].encode())


def clock_ms() -> int:
    return time.time_ns() // 1_000_000


def command(*words: object) -> bytes:
    return json.dumps(words).encode()


async def run_job(job: dict[str, Any]) -> None:
    """Do the work. It must be safe to repeat, and end within the lease."""
    logger.info("running %s: %s", job["name"], job["text"])


async def run_due_jobs(host: Host[Jobs]) -> None:
    while True:
        try:
            while await host.read(GID, lambda jobs, rows: jobs.first_due(rows, clock_ms())):
                if job := await host.propose(GID, command("claim", clock_ms())):
                    await run_job(job)
                    await host.propose(GID, command("finish", job["name"]), forward=True)
        except Exception:
            logger.exception("a job may have to run again after its lease")
        await asyncio.sleep(POLL_S)


async def lead(host: Host[Jobs]) -> None:
    """Run the jobs whenever this member is the leader, until the node stops."""
    with suppress(NotApplied):
        while True:
            term = await host.elected(GID)
            worker = asyncio.create_task(run_due_jobs(host))
            try:
                await host.deposed(GID, term)
            finally:
                worker.cancel()


async def end_with_node(host: Host[Jobs]) -> None:
    """Let uvicorn end if the node fails, so that a supervisor starts the process again."""
    await host.stopped(signals=False)
    signal.raise_signal(signal.SIGTERM)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    logging.basicConfig(level=logging.INFO)
    node_id = int(os.environ["NODE_ID"])
    peers = {int(n): at for n, at in (it.split("=") for it in os.environ["PEERS"].split(","))}
    async with Host.member(Jobs, node_id, peers, f"./n{node_id}") as host:
        app.state.host = host
        tasks = [asyncio.create_task(it) for it in (lead(host), end_with_node(host))]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()


app = FastAPI(lifespan=lifespan)


class NewJob(BaseModel):
    text: str = Field(max_length=10_000)
    delay_s: float = Field(default=0, ge=0, le=10**9)


@app.put("/jobs/{name}")
async def add_job(name: str, new: NewJob) -> Any:
    payload = command("add", name, new.text, clock_ms() + int(new.delay_s * 1000))
    return await app.state.host.propose(GID, payload, forward=True)


@app.get("/jobs/{name}")
async def get_job(name: str) -> Any:
    job = await app.state.host.read(GID, lambda jobs, rows: jobs.job(rows, name))
    if job is None:
        raise HTTPException(404, "there is no such job")
    return job


@app.exception_handler(RequestError)
async def unavailable(request: Request, error: RequestError) -> JSONResponse:
    """Both requests are safe to repeat, so every error becomes a 503."""
    return JSONResponse({"detail": str(error)}, 503, {"Retry-After": "1"})
