"""An archiver as a process, an S3 server for it, and interruptions of a restore."""

from __future__ import annotations

import itertools
import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from eraft.tools.archive.contents import Archive, Unrestorable
from eraft.tools.archive.stores import open_store
from eraft.tools.backup import replay_request
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from eraft.tools.times import now_ms
from tests.cli.local import ERAFT, WAIT_S, Local, eraft, wait_until

WEED = Path(os.environ.get("ERAFT_NEWER_SERVERS", "/nowhere"), "seaweedfs/bin/weed")
BUCKET = "archives"


def ok(*words: object) -> str:
    result = eraft(*words)
    assert result.returncode == 0, result.stderr
    return result.stdout


def refused(status: int, *words: object) -> str:
    result = eraft(*words)
    assert result.returncode == status and "Traceback" not in result.stderr, result
    return result.stderr


def interrupt_at(monkeypatch: pytest.MonkeyPatch, step: int, then: Callable[[], None]) -> None:
    """End the tool before the reply to a request, and at odd steps before the request."""
    send, steps = replay_request.send, itertools.count()

    def interrupted(*args: object) -> object:
        for is_sent in (False, True):
            reply = send(*args) if is_sent else None
            if next(steps) == step:
                then()
                raise KeyboardInterrupt
        return reply

    monkeypatch.setattr(replay_request, "send", interrupted)


class Archiver:
    """`eraft archive run`, which ends with its cluster."""

    def __init__(
        self,
        cluster: Local,
        url: object,
        *flags: str,
        node: str = "",
        program: Sequence[str] = ERAFT,
    ) -> None:
        self.url, self.log = str(url), cluster.directory.with_name("archiver.log")
        where = ("--node", node) if node else ("--dir", str(cluster.directory))
        command = [*program, "archive", "run", self.url, *where, *flags]
        self.process = cluster.serve(command, self.log)

    def archived_ms(self) -> int:
        assert self.process.poll() is None, self.log.read_text()
        try:
            return Archive(open_store(self.url)).newest.archived_ms
        except Unrestorable:
            return 0

    def wait_for(self, time_ms: int = 1) -> None:
        wait_until(lambda: self.archived_ms() >= time_ms, "the archive has that moment")

    def stop(self) -> None:
        """End it once it has stored all that was written before."""
        asked_ms = now_ms()
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(WAIT_S) == 0, self.log.read_text()
        assert Archive(open_store(self.url)).newest.archived_ms >= asked_ms


@contextmanager
def s3_server(directory: Path) -> Iterator[tuple[subprocess.Popen[bytes], dict[str, str]]]:
    """Yield SeaweedFS on loopback, and an environment in which boto3 can find nothing else."""
    directory.mkdir()
    base, flags = choose_base_port(3), []
    for number, part in enumerate(("s3", "master", "volume", "filer")):
        port = base + 2 * number
        flags += [f"-{part}.port={port}", f"-{part}.port.grpc={port + 1}"]
    keys = {"accessKey": "archiver", "secretKey": "a secret of this test"}
    identity = {
        "name": "test",
        "credentials": [keys],
        "actions": ["Admin", "Read", "Write", "List"],
    }
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    flags += ["-ip=127.0.0.1", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-dir=."]
    flags += ["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=64"]
    flags += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
    environment = {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{base}",
        "AWS_ACCESS_KEY_ID": keys["accessKey"],
        "AWS_SECRET_ACCESS_KEY": keys["secretKey"],
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "NO_PROXY": "127.0.0.1",
    }
    with (directory / "log").open("wb") as log:
        server = subprocess.Popen([WEED, "server", *flags], cwd=directory, stdout=log, stderr=log)
    try:
        yield server, environment
    finally:
        server.kill()
        server.wait()


def has_bucket() -> bool:
    """Make the bucket, by the environment of `s3_server`; False while the server starts."""
    client = boto3.Session().client("s3", config=Config(retries={"total_max_attempts": 1}))
    try:
        if not client.list_buckets().get("Buckets"):
            client.create_bucket(Bucket=BUCKET)
        client.put_object(Bucket=BUCKET, Key="ready", Body=b"")
    except (BotoCoreError, ClientError):
        return False
    finally:
        client.close()
    return True
