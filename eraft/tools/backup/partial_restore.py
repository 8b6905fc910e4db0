"""The restore of one database, or of the keys that match, into a cluster that serves."""

import hashlib
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, nullcontext
from dataclasses import replace
from itertools import islice
from typing import Final

from eraft import features, limits
from eraft.databases import BUCKET_OF, STANDALONE
from eraft.errors import ConfigError, EraftError
from eraft.metaserver.table import ConfigTable
from eraft.quoting import counted
from eraft.tools import times
from eraft.tools.backup import clock_offsets, group_copies, restoring
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import Command, Damaged
from eraft.tools.backup.command_sender import CommandSender, KeyRefused
from eraft.tools.backup.database_restore import DatabaseRestore, OtherRestore
from eraft.tools.backup.restoring import Unfit
from eraft.tools.backup.selection import Needs, Selection
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed, if_interrupted
from eraft.tools.terminal import layout

UNFINISHED: Final = "{} refuses clients until you run this command again and it finishes"
_OR_ABANDON: Final = UNFINISHED + ", or add --abandon"
_CLUSTER: Final = "the cluster"
_COUNTED_AT_ONCE: Final = 4096
_LENGTHS: Final = {b"list": "LLEN", b"zset": "ZCARD", b"stream": "XLEN"}
_UNDO_MARGIN_S: Final = 0.25
"""Nothing is written so long before and after the moment that undoes a restore: clocks differ."""


def check_cluster(nodes: Nodes, selection: Selection) -> None:
    if (backup_format.mode_of(nodes) == STANDALONE) == (selection.database is None):
        raise ConfigError(
            "in standalone mode, --match needs --database"
            if selection.database is None
            else "a cluster in cluster mode has no databases: select keys with --match"
        )
    if nodes.ask("STATUS", "TABLE").get("protocol", 1) < features.FENCES:
        raise CommandFailed(
            "the cluster cannot restore a part of a backup yet: upgrade all nodes, and run"
            " `eraft upgrade finish`"
        )


def _tell_discarded(nodes: Nodes, sender: CommandSender, selection: Selection) -> None:
    """Print the number of keys that are replaced, and of the elements that may be jobs."""
    keys, elements, deletions = 0, 0, selection.deletions(nodes)
    try:
        while batch := [it.key for it in islice(deletions, _COUNTED_AT_ONCE)]:
            keys += len(batch)
            types = sender.for_each("TYPE", batch)
            for kind, name in _LENGTHS.items():
                lengths = sender.for_each(name, [it for it in batch if types[it] == kind])
                elements += sum(lengths.values())
        jobs = f"with {counted(elements, 'element')} of lists, sorted sets and streams"
    except (admin.Refused, KeyRefused) as error:  # a restore needs no right to read
        keys, jobs = keys + sum(1 for _ in deletions), f"whose elements are not counted: {error}"
    print(f"--replace discards {counted(keys, 'key')}, {jobs}", file=sys.stderr)


def _tell_undo(what: str, moment: str) -> None:
    print(
        f"replacing {what}: writes since the backup are discarded, and jobs that were done since"
        " then will run again\n"
        f"to undo this from an archive: eraft archive extract URL DIR {moment}",
        flush=True,
    )


def name_of(manifest: backup_format.Manifest, database: int) -> str:
    """Return a name that only the same commands have."""
    text = " ".join([str(database), *(it.sha256 for it in manifest.parts)])
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def restore_matching(
    nodes: Nodes,
    selection: Selection,
    needs: Needs,
    batches: Iterator[list[Command]],
    *,
    replaces: bool,
    is_dry: bool,
) -> None:
    def on_closed(sender: CommandSender) -> None:
        _check_needs(nodes, sender, needs)
        if replaces:
            time.sleep(_UNDO_MARGIN_S)
            _tell_undo("keys", f"--at {times.shown(time.time_ns() // 1_000_000)}")
            time.sleep(_UNDO_MARGIN_S)

    if not restoring.is_reserved(nodes):  # before clients notice anything
        with closing(CommandSender(restoring.client_addresses(nodes))) as sender:
            _check_needs(nodes, sender, needs)
            if replaces:
                _tell_discarded(nodes, sender, selection)
    if is_dry:
        restoring.dry_run(nodes, selection, replaces=replaces)
        return
    with hinting(_OR_ABANDON.format(_CLUSTER), lambda: restoring.is_reserved(nodes)):
        restoring.restore_matching(nodes, selection, batches, on_closed, replaces=replaces)


def restore_database(
    nodes: Nodes,
    name: str,
    selection: Selection,
    needs: Needs,
    batches: Callable[[Selection], Iterator[list[Command]]],
    *,
    replaces: bool,
    is_dry: bool,
) -> None:
    with _database(nodes, selection, is_dry=is_dry) as run:
        bucket = BUCKET_OF[run.database]
        if not run.is_fenced:
            _check_needs(nodes, run.sender, needs)
        run.check(name, needs.samples.values(), replaces=replaces)
        offset_ms = offsets_ms[bucket] if (offsets_ms := clock_offsets.by_bucket(nodes)) else 0
        if replaces and not run.is_fenced:
            _tell_discarded(nodes, run.sender, selection)
        if is_dry:
            return
        run.begin(replaces=replaces)
        if replaces:
            moment = f"--database {run.database} --before {run.position}"
            _tell_undo(f"keys of database {run.database}", moment)
        run.load(batches(replace(selection, shift_ms=selection.shift_ms + offset_ms)))


@contextmanager
def _database(nodes: Nodes, selection: Selection, *, is_dry: bool) -> Iterator[DatabaseRestore]:
    held = nullcontext() if is_dry else group_copies.moves_held(nodes, selection.into)
    with closing(CommandSender(restoring.client_addresses(nodes), STANDALONE)) as sender, held:
        run = DatabaseRestore(nodes, sender, selection)
        with hinting(_OR_ABANDON.format(f"database {run.database}"), lambda: run.is_fenced):
            yield run


@contextmanager
def hinting(
    hint: str, applies: Callable[[], bool], caught: type[EraftError] = EraftError
) -> Iterator[None]:
    """Add a hint to an interruption, and to an error after which it applies."""
    try:
        with if_interrupted(hint):
            yield
    except caught as error:
        if isinstance(error, OtherRestore) or not applies():
            raise
        kind = Damaged if isinstance(error, Damaged) else CommandFailed
        raise kind(f"{error}; {hint}") from error


def _check_needs(nodes: Nodes, sender: CommandSender, needs: Needs) -> None:
    """Refuse now what the cluster would refuse once the old keys are deleted."""
    if needs.key_bytes > limits.KEY_SIZE_BYTES:
        raise Unfit("a key is too long for that database: give --into with one below 10")
    if needs.value_bytes > (max_bytes := sender.max_value_bytes()):
        raise Unfit(
            f"the backup has a value of {needs.value_bytes} bytes, and the cluster takes"
            f" {max_bytes}: raise `value_size_bytes`"
        )
    _check_room(nodes, needs)


def _check_room(nodes: Nodes, needs: Needs) -> None:
    table, by_node = ConfigTable.from_dict(nodes.ask("STATUS", "TABLE")), Counter[int]()
    owners = table.owners()
    for bucket, size_bytes in needs.bucket_bytes.items():
        by_node.update(dict.fromkeys(table.groups[owners[bucket]].node_ids, size_bytes))
    for node in status_report.ask_all(nodes.addresses).values():
        room_bytes, size_bytes = node.get("room_bytes"), by_node[node.get("node_id", 0)]
        if room_bytes is not None and max(room_bytes, 0) < size_bytes:
            room, needed = (layout.size(it) for it in (max(room_bytes, 0), size_bytes))
            raise Unfit(
                f"node {node['node_id']} has room for {room}, and the keys need {needed}: add"
                " disk space, or delete keys first"
            )


def abandon(nodes: Nodes, selection: Selection) -> None:
    if selection.database is None:
        has_changed, where = restoring.abandon_matching(nodes, selection), _CLUSTER
    else:
        with _database(nodes, selection, is_dry=False) as run:
            has_changed, where = run.abandon(), f"database {run.database}"
    what = "without the keys that were to be restored" if has_changed else "as it was"
    print(f"{where} serves again, {what}")
