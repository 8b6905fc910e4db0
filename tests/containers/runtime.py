"""Containers of the image, in namespaces: each has an address, a read-only root and a PID 1."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import NamedTuple

from tests.chaos.namespaces import Network
from tests.cli.local import WAIT_S
from tests.containers.image import Image

HOST = "10.0.0.254"
"""The address of the test itself."""
HOSTS_BYTES = 8192


class Mount(NamedTuple):
    source: Path
    target: str
    read_only: bool = False


@dataclass
class Spec:
    """What an engine is told of a container; the image supplies the rest."""

    name: str
    host: str
    """A host of the network."""
    command: Sequence[str] = ()
    arguments: Sequence[str] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    mounts: Sequence[Mount] = ()
    user: str = ""


class Runtime:
    """Starts containers, and resolves their names for them."""

    def __init__(self, image: Image, network: Network, path: Path) -> None:
        self.image = image
        self.network = network
        self.path = path
        self._free = iter(network.addresses)
        self._numbers = count(1)
        self._names: dict[str, str] = {}
        self._lock = threading.Lock()
        self.containers: list[Container] = []
        self.hosts = path / "hosts"
        self.hosts.touch()
        self.resolve("localhost", "127.0.0.1")

    def new_host(self) -> str:
        """Return a host whose address no container has had."""
        return next(self._free)

    def resolve(self, name: str, address: str) -> None:
        """Let a name stand for an address in all containers, or with "" for none."""
        with self._lock, self.hosts.open("r+") as file:  # in place, as the file is mounted
            self._names[name] = address
            text = "".join(f"{at} {it}\n" for it, at in self._names.items() if at)
            file.write(text.ljust(HOSTS_BYTES, "\n"))

    def start(self, spec: Spec) -> Container:
        container = Container(self, spec, self.path / f"{next(self._numbers):02}-{spec.name}.log")
        self.containers.append(container)
        return container

    def logs(self) -> str:
        return "\n".join(f"{it.log.name}:\n{it.output()[-1500:]}" for it in self.containers)


class Container:
    """A process tree that has no capabilities, and can write only to its volumes."""

    def __init__(self, runtime: Runtime, spec: Spec, log: Path) -> None:
        image, self.log = runtime.image, log
        self.address = runtime.network.addresses[spec.host]
        self._environment = {**image.environment, **spec.environment}
        uid, _, gid = (spec.user or image.config["User"]).partition(":")
        self._as_user = ["setpriv", f"--reuid={uid}", f"--regid={gid}", "--clear-groups"]
        self._as_user += ["--no-new-privs", "--bounding-set=-all", "--inh-caps=-all"]
        words = [*runtime.network.prefix(spec.host), "bwrap", "--bind", str(image.root), "/"]
        words += ["--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", spec.name]
        words += ["--proc", "/proc", "--dev", "/dev", "--chdir", "/"]
        for source, target, read_only in (Mount(runtime.hosts, "/etc/hosts", True), *spec.mounts):
            (image.root / target[1:]).parent.mkdir(parents=True, exist_ok=True)  # bwrap's has 0700
            words += ["--ro-bind" if read_only else "--bind", str(source), target]
        arguments = spec.arguments or (() if spec.command else image.config["Cmd"])
        command = [*self._as_user, *(spec.command or image.config["Entrypoint"]), *arguments]
        reading, writing = os.pipe()
        with log.open("w") as output, open(reading) as info:
            self._process = subprocess.Popen(
                [*words, "--remount-ro", "/", "--info-fd", str(writing), *command],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=self._environment,
                pass_fds=[writing],
            )
            os.close(writing)
            self.pid = json.loads(info.read())["child-pid"]

    @property
    def status(self) -> int | None:
        """The exit status, None while it runs."""
        return self._process.poll()

    def output(self) -> str:
        return self.log.read_text()

    def run(self, *command: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """Run a further command in it, as `docker exec` does."""
        inside = ["nsenter", f"--target={self.pid}", "--mount", "--pid", "--net", "--uts"]
        return subprocess.run(
            [*inside, *self._as_user, *command],
            input=stdin,
            capture_output=True,
            env=self._environment,
            timeout=2 * WAIT_S,
            check=False,
        )

    def do(self, *command: str, stdin: bytes = b"") -> str:
        """Run a command that must succeed, and return its output."""
        done = self.run(*command, stdin=stdin)
        assert done.returncode == 0, (command, done.stdout, done.stderr)
        return done.stdout.decode()

    def wait(self) -> int:
        return self._process.wait(WAIT_S)

    def stop(self, number: int = signal.SIGTERM) -> int:
        """Send PID 1 a signal; return the exit status."""
        if self.status is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)
        return self.wait()


@contextmanager
def running(image: Image, path: Path, hosts: int) -> Iterator[Runtime]:
    """Yield a runtime with so many addresses; the calling thread is on the containers' host."""
    with Network(map(str, range(hosts)), subnet=HOST.rpartition(".")[0]) as network:
        runtime = Runtime(image, network, path)
        try:
            yield runtime
        finally:
            for container in runtime.containers:
                container.stop(signal.SIGKILL)
