"""`eraft export`: all keys and functions, as Redis's commands or as an RDB file.

The leaders return their keys as the commands of a backup, which only eraft reads. `Exporter` and
`RdbWriter` translate these. An export in commands stands between two *marks*, by which an import
notices that the file is truncated.
"""

from collections.abc import Callable, Iterable
from contextlib import closing
from typing import BinaryIO

from eraft.errors import ProtocolError
from eraft.quoting import shown
from eraft.tools.backup import command_reader, group_copies
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import Damaged
from eraft.tools.backup.rdb_writer import DIALECTS, RdbWriter
from eraft.tools.backup.redis_commands import Exporter, library_command
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed, restated
from eraft.tools.terminal.progress_bar import ProgressBar

OLDEST = "7.0"
"""The version of Redis for which an RDB file is written, unless --for names another one."""
_RDB_FIELD = b"\xfa"
"""The opcode that follows the header in each dump of a server, and in no export."""


def is_export(head: bytes) -> bool:
    """Return whether a file that begins with these bytes was written by `eraft export`."""
    rests = (head.removeprefix(it.header) for it in DIALECTS.values() if head.startswith(it.header))
    is_rdb = any(not it.startswith(_RDB_FIELD) for it in rests)
    return is_rdb or head.startswith(command_reader.BEGIN_MARK)


def libraries_of(nodes: Nodes) -> list[bytes]:
    accounts = group_copies.copy_accounts(nodes)
    return [library.code.encode("latin-1") for library in accounts.libraries]


def export_commands(
    nodes: Nodes, mode: str, libraries: Iterable[bytes], file: BinaryIO, bar: ProgressBar
) -> int:
    """Write the commands of all groups; return the number of keys."""
    exporter = Exporter(mode)
    file.write(command_reader.BEGIN_MARK)
    keys = _copy_groups(nodes, lambda data: file.write(exporter.translate(data)), bar)
    file.writelines((exporter.finish(), *map(library_command, libraries), command_reader.END_MARK))
    return keys


def export_rdb(
    dialect: str | None,
    nodes: Nodes,
    mode: str,
    libraries: Iterable[bytes],
    file: BinaryIO,
    bar: ProgressBar,
) -> int:
    """Do the same as `export_commands`, as an RDB file."""
    with closing(RdbWriter(file, mode, DIALECTS[dialect or OLDEST])) as writer:
        keys = _copy_groups(nodes, writer.add, bar)
        # This shows only once all keys are read. The default version must not be a silent guess.
        if writer.ambiguous is not None and dialect is None:
            raise CommandFailed(
                f"the stream {shown(writer.ambiguous)} has a value whose size Redis 7 and later"
                " servers encode differently: name the server with --for"
            )
        writer.finish(libraries)
    return keys


def _copy_groups(nodes: Nodes, write: Callable[[bytes], object], bar: ProgressBar) -> int:
    def write_known(data: bytes) -> None:
        try:
            write(data)
        except ProtocolError as error:
            raise CommandFailed(f"{error}: use the cluster's newer version of eraft") from error

    with group_copies.moves_held(nodes):
        gids = group_copies.leaders(nodes)
        parts = [group_copies.copy_group(nodes, gid, write_known, bar) for gid in gids]
    with restated(Damaged, CommandFailed, "buckets moved during the export, so try again"):
        backup_format.check_buckets({part.gid: part.buckets for part in parts})
    return sum(part.keys for part in parts)
