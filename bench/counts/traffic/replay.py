"""The replay of a recording by several copies, which take each step together."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable

from bench.clients import LoadFailed
from bench.counts.client import Client
from bench.counts.lock_step import LockStep
from bench.counts.traffic import recorder
from bench.counts.traffic.recording import ERROR, Recording, Step, outline, path_of
from eraft.tools.cluster_client import admin

COPIES = 16
STEP_NS = 20_000 * COPIES
"""The time of a step, so that ticks have about their real share."""
_HEX = rb"[0-9a-f]"
_UUID = rb"%b{8}(?:-%b{4}){3}-%b{12}" % (_HEX, _HEX, _HEX)
_RANDOM_HEX = rb"(?=[0-9]*[a-f])(?:%b{32}|%b{24}|%b{12})" % (_HEX, _HEX, _HEX)
ID = re.compile(rb"(?<!%b)(?:%b|%b)(?!%b)" % (_HEX, _UUID, _RANDOM_HEX, _HEX))
"""The ids that libraries draw for jobs, workers and locks. The digest of a script is longer."""


def renamed(recorded_id: bytes, salt: str) -> bytes:
    """Return another id of the same form and size, so that pickles and msgpack stay valid."""
    digits = iter(hashlib.sha256(recorded_id + salt.encode()).hexdigest().encode())
    return bytes(it if it == ord("-") else next(digits) for it in recorded_id)


class _Copy:
    """A producer and a worker, with their own connections, queue and ids."""

    def __init__(self, number: int, lasting_ids: set[bytes], connect: Callable[[], Client]) -> None:
        self.jobs = 0
        self._number = number
        self._lasting_ids = lasting_ids
        self._connect = connect
        self._clients: dict[int, Client] = {}

    def send(self, step: Step) -> None:
        if step.connection not in self._clients:
            self._clients[step.connection] = self._connect()
        if not step.commands:
            self._clients.pop(step.connection).close()
            return
        commands = ([ID.sub(self._rename, word) for word in it] for it in step.commands)
        self._clients[step.connection].send(b"".join(admin.encode(*it) for it in commands))

    def read(self, step: Step) -> list[object]:
        return [self._clients[connection].read_any() for connection, _ in step.replies]

    def close(self) -> None:
        for client in self._clients.values():
            client.close()

    def _rename(self, found: re.Match[bytes]) -> bytes:
        job = "setup" if found[0] in self._lasting_ids else self.jobs
        return renamed(found[0], f"{self._number} {job}")


class Replay:
    """The connections of a recorded load."""

    def __init__(self, library: str, lock_step: LockStep, connect: Callable[[], Client]) -> None:
        self._library = library
        self._recording = Recording.read(path_of(library))
        self._lock_step = lock_step
        self._operator = connect()
        commands = (command for step in self._recording.setup for command in step.commands)
        lasting_ids = {it for command in commands for word in command for it in ID.findall(word)}
        self._copies = [_Copy(number, lasting_ids, connect) for number in range(COPIES)]
        self._is_set_up = False

    def prepare(self) -> None:
        """Remove the keys of earlier loads, and load the scripts."""
        self._operator.call("FLUSHALL")
        for script in recorder.scripts_of(self._library, self._recording):
            self._operator.call("SCRIPT", "LOAD", script)

    def run_until(self, end_ns: int) -> int:
        """Run whole jobs, at least one in each copy, and return their number.

        The setup comes only with the first call, as it leaves workers blocked for a limited time.
        """
        if not self._is_set_up:
            self._is_set_up = True
            for step in self._recording.setup:
                self._take(step)
        jobs = 0
        while not jobs or self._lock_step.now_ns < end_ns:
            self._run_job()
            jobs += COPIES
        return jobs

    def close(self) -> None:
        self._operator.close()
        for copy in self._copies:
            copy.close()

    def _run_job(self) -> None:
        for step in self._recording.job:
            for replies in self._take(step):
                self._check(step, replies)
        for copy in self._copies:
            copy.jobs += 1

    def _take(self, step: Step) -> list[list[object]]:
        """Let all copies take a step, and return the replies of each."""
        self._lock_step.now_ns += STEP_NS
        for copy in self._copies:
            copy.send(step)
        return [copy.read(step) for copy in self._copies]

    def _check(self, step: Step, replies: list[object]) -> None:
        """Raise LoadFailed if the job has left its recorded course: its count would be wrong."""
        for reply, (_, recorded) in zip(replies, step.replies, strict=True):
            # Another server may know a command that the recorded one has refused.
            if recorded not in (outline(reply), ERROR):
                names = " ".join(command[0].decode() for command in step.commands)
                raise LoadFailed(
                    f"{self._library}: after {names} came {reply!r:.200}, and not {recorded}"
                )
