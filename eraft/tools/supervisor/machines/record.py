"""`machine.json` in a machine's data directory: the plan that the machine has agreed to.

The *plan* has the cluster's id, the ids of the nodes, and the addresses of the metaserver. The
record says `founded` once all machines are known to have stored it, or once this machine has joined
an existing cluster. Only then may its nodes start.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import orjson

from eraft import schema
from eraft.errors import ConfigError, ProtocolError
from eraft.storage.log_files import names_in, not_empty, sync_directory
from eraft.tools.failures import restated
from eraft.tools.files.replacing import replace_file
from eraft.tools.supervisor.machines.agreement import PLAN, BootstrapPlan, Name

_FILE = "machine.json"
_TEMPORARY = (".eraft-", f"{_FILE}.tmp")
"""Name prefixes of temporary files that a crash may leave; the second is from 040397c."""
_OPTIONS = orjson.OPT_INDENT_2 | orjson.OPT_APPEND_NEWLINE | orjson.OPT_NON_STR_KEYS


@dataclass(slots=True, frozen=True)
class Record:
    """The durable bootstrap state of a machine."""

    name: Name
    plan: Annotated[BootstrapPlan, PLAN.read]
    founded: bool
    formatted: bool = False
    """Whether the nodes' directories were formatted. If so, a missing directory has been lost."""


_RECORD = schema.Codec(Record)


def read(directory: Path) -> Record | None:
    """Return the record, None in an empty or missing directory; ConfigError for any other one."""
    path = directory / _FILE
    try:
        text = path.read_bytes()
    except FileNotFoundError:
        names = names_in(directory) if directory.exists() else set()
        if names := {it for it in names if not it.startswith(_TEMPORARY)}:
            raise ConfigError(
                f"{directory} {not_empty(names)}, and has no {_FILE}: give an empty directory"
            ) from None
        return None
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}") from error
    with restated(ProtocolError, ConfigError, f"{path} is damaged"):
        return _RECORD.read(schema.document(text, "record"), "record")


def write(directory: Path, record: Record) -> None:
    """Replace the record. When this returns, it survives a power cut."""
    path = directory / _FILE
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(path, schema.dumps(record, option=_OPTIONS))
        sync_directory(str(directory))
    except OSError as error:
        raise ConfigError(f"{error.filename or path}: {error.strerror}") from error
