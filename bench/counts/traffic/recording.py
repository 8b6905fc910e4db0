"""A recording: the requests of one typical job, and those that set up its connections."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from bench.counts.replies import find_error
from eraft.errors import ConfigError
from eraft.tools.failures import CommandFailed

DIRECTORY = Path(__file__).with_name("recordings")
NULL, ERROR = "null", "error"
_ENCODING = "latin-1"
"""It has a character for each byte, so JSON can hold binary arguments."""


class Step(NamedTuple):
    """The commands that a connection has sent at once. Without any, the connection is closed."""

    connection: int
    commands: list[list[bytes]]
    replies: list[tuple[int, str]]
    """Connection and outline of each reply that has followed. A push can end another's wait."""

    @property
    def script(self) -> bytes | None:
        """The digest of the script that it calls."""
        return next((it[1] for it in self.commands if it[0].upper() == b"EVALSHA"), None)


def outline(reply: Any) -> str:
    """Return the properties of a reply that are the same for each job, and on each server."""
    if reply is None:
        return NULL
    if find_error(reply):
        return ERROR
    return f"{len(reply)} elements" if isinstance(reply, list) else "value"


class Recording(NamedTuple):
    source: str
    """The name of the library, and the server with its version."""
    setup: list[Step]
    job: list[Step]

    @classmethod
    def of_typical_job(cls, source: str, jobs: Sequence[list[Step]]) -> Recording:
        """Choose the first job that has the most common commands.

        The others have the start of the library, heartbeats or polls besides. Those before the
        chosen job become its setup, without the calls of scripts that it does not need.
        """
        kinds = [_command_names(steps) for steps in jobs]
        [(typical, count)] = Counter(kinds).most_common(1)
        if count == 1:
            raise CommandFailed(f"no two of {len(jobs)} jobs have sent the same commands")
        chosen = kinds.index(typical)
        needed = {None} | {step.script for step in jobs[chosen]}
        setup = [step for steps in jobs[:chosen] for step in steps if step.script in needed]
        return cls(source, setup, jobs[chosen])

    @property
    def scripts(self) -> set[bytes]:
        """The digests of the scripts that a server needs."""
        return {step.script for step in self.job if step.script}

    @classmethod
    def read(cls, path: Path) -> Recording:
        """Read a file; ConfigError if it is missing or damaged."""
        remedy = f"restore it, or run `make bench-traffic ARGS={path.stem}`"
        try:
            fields = json.loads(path.read_text())
            setup = [_decode(*step) for step in fields["setup"]]
            job = [_decode(*step) for step in fields["job"]]
            source = fields["source"]
        except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
            raise ConfigError(f"{path} is no recording ({error!r}): {remedy}") from error
        if not job:
            raise ConfigError(f"{path} has no job: {remedy}")
        return cls(source, setup, job)

    def write(self, path: Path) -> None:
        """Write JSON with a step in each line."""
        setup = ",\n".join(map(_encode, self.setup))
        job = ",\n".join(map(_encode, self.job))
        source = json.dumps(self.source)
        path.write_text(f'{{"source": {source},\n"setup": [\n{setup}\n],\n"job": [\n{job}\n]}}\n')


def path_of(library: str) -> Path:
    return DIRECTORY / f"{library}.json"


def _command_names(steps: list[Step]) -> tuple[bytes, ...]:
    # The order of two connections is a matter of chance.
    return tuple(sorted(command[0] for step in steps for command in step.commands))


def _encode(step: Step) -> str:
    commands = [[word.decode(_ENCODING) for word in command] for command in step.commands]
    return json.dumps([step.connection, commands, step.replies])


def _decode(connection: int, commands: list[list[str]], replies: list[list[Any]]) -> Step:
    encoded = [[word.encode(_ENCODING) for word in command] for command in commands]
    return Step(connection, encoded, [(number, kind) for number, kind in replies])
