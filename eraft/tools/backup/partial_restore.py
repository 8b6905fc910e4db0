"""The restore of one database, or of the keys that match a pattern, into a cluster in use.

`eraft backup restore` comes here with --database or --match. In standalone mode, only the target
database is closed to clients (`database_restore.py`). In cluster mode, the whole cluster is
reserved (`restoring.py`). Both ways first check that the cluster can take the keys, because they
then delete the old ones.

A closed database is *fenced*: it takes only the commands of the restore. A *reserved* cluster
serves only the temporary user of the restore. Both states outlast an interrupted run. `Needs` has
the sizes and some sample commands of the selected keys.
"""

import hashlib
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, nullcontext
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from eraft import features, limits
from eraft.databases import BUCKET_OF, STANDALONE
from eraft.errors import ConfigError, EraftError
from eraft.quoting import counted
from eraft.tools import times
from eraft.tools.backup import clock_offsets, group_copies, restoring
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import Command, Damaged
from eraft.tools.backup.command_sender import CommandSender, KeyRefused
from eraft.tools.backup.database_restore import DatabaseRestore, OtherRestore
from eraft.tools.backup.restoring import Unfit
from eraft.tools.backup.selection import Needs, Selection
from eraft.tools.backup.size_limits import SizeLimits, by_database
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.cluster_client.nodes import Nodes, mode_of
from eraft.tools.failures import CommandFailed, if_interrupted
from eraft.tools.terminal import layout, progress_line

UNFINISHED: Final = "{} refuses clients until you run this command again and it finishes"
_OR_ABANDON: Final = UNFINISHED + ", or add --abandon"
_CLUSTER: Final = "the cluster"
_COUNTED_AT_ONCE: Final = 4096
"""How many of the old keys are asked for their types and lengths in one batch."""
_LENGTHS: Final = {b"list": "LLEN", b"zset": "ZCARD", b"stream": "XLEN"}
_UNDO_MARGIN_S: Final = 0.25
"""The restore pauses this long before and after the moment that it prints for an undo, because
clocks differ.
"""


def check_cluster(nodes: Nodes, selection: Selection) -> None:
    """Raise unless the flags fit the cluster's mode, and the cluster can restore a part."""
    if (mode_of(nodes) == STANDALONE) == (selection.database is None):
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


def _count_discarded(nodes: Nodes, sender: CommandSender, selection: Selection) -> str:
    """Return the number of keys that are replaced, and of the elements that may be jobs."""
    keys = 0
    elements = 0
    deletions = selection.deletions(nodes)
    while batch := [it.key for it in islice(deletions, _COUNTED_AT_ONCE)]:
        keys += len(batch)
        try:
            types = sender.for_each("TYPE", batch)
            for kind, name in _LENGTHS.items():
                lengths = sender.for_each(name, [it for it in batch if types[it] == kind])
                elements += sum(lengths.values())
        except (admin.Refused, KeyRefused) as error:  # a restore needs no right to read
            keys += sum(1 for _ in deletions)
            return f"{counted(keys, 'key')}, whose elements are not counted: {error}"
    jobs = f"{counted(elements, 'element')} of lists, sorted sets and streams"
    return f"{counted(keys, 'key')}, with {jobs}"


def _tell_undo(what: str, moment: str) -> None:
    print(
        f"replacing {what}: writes since the backup are discarded, and jobs that were done since"
        " then will run again\n"
        f"to undo this from an archive: eraft archive extract URL DIR {moment}",
        flush=True,
    )


def name_of(manifest: backup_format.Manifest, database: int) -> str:
    """Return a hash that identifies one database of a backup, so that a rerun can resume."""
    text = " ".join([str(database), *(it.sha256 for it in manifest.parts)])
    return hashlib.sha256(text.encode()).hexdigest()[:32]


@dataclass(frozen=True, slots=True)
class PartialRestore:
    """The restore of a selection whose backup is verified."""

    nodes: Nodes
    selection: Selection
    needs: Needs
    batches: Callable[[Selection], Iterator[list[Command]]]
    """Reads the backup, and yields the commands of a selection."""
    replaces: bool
    is_dry: bool

    def into_cluster(self) -> None:
        """Load the keys while the whole cluster refuses clients."""
        nodes = self.nodes
        selection = self.selection
        replaces = self.replaces
        if not restoring.is_reserved(nodes):  # before clients notice anything
            with closing(CommandSender(restoring.client_addresses(nodes))) as sender:
                _check_needs(nodes, sender, self.needs)
                if replaces:
                    self._tell_discarded(sender)
        scope = restoring.matching(nodes, selection, replaces=replaces)
        if self.is_dry:
            restoring.check(nodes, scope)
            return
        scope = scope._replace(on_closed=self._on_closed)
        hint = hinting(_OR_ABANDON.format(_CLUSTER), lambda: restoring.is_reserved(nodes))
        with hint, group_copies.moves_held(nodes):
            restoring.restore(nodes, scope, self.batches(selection))

    def _on_closed(self, sender: CommandSender) -> None:
        """Check the cluster again once it is reserved, and print the moment for an undo."""
        _check_needs(self.nodes, sender, self.needs)
        if self.replaces:
            time.sleep(_UNDO_MARGIN_S)
            _tell_undo("keys", f"--at {times.shown(times.now_ms())}")
            time.sleep(_UNDO_MARGIN_S)

    def into_database(self, name: str, commands: Iterator[bytes]) -> None:
        """Load the keys behind a fence. All `commands` are read only to check key patterns."""
        nodes = self.nodes
        selection = self.selection
        replaces = self.replaces
        with _database(nodes, selection, is_dry=self.is_dry) as run:
            bucket = BUCKET_OF[run.database]
            samples = self.needs.samples.values()
            if not run.is_fenced:
                _check_needs(nodes, run.sender, self.needs)
            # If the user may write any key, one command of each name is enough to test its rights.
            run.check(name, samples if run.has_all_keys else commands, replaces=replaces)
            progress_line.clear()
            keeps_keys = selection.match != b"*"
            size_limits = SizeLimits.of_cluster(nodes, run.database, keeps_keys=keeps_keys)
            size_limits.warn(by_database(self.needs.bucket_bytes), brings_all=True)
            # The backup's expiry times are by the wall clocks, and the group's clock may differ.
            offsets_ms = clock_offsets.by_bucket(nodes)
            offset_ms = offsets_ms[bucket] if offsets_ms else 0
            if replaces and not run.is_fenced:
                self._tell_discarded(run.sender)
            if self.is_dry:
                return
            run.begin(replaces=replaces)
            if replaces:
                moment = f"--database {run.database} --before {run.position}"
                _tell_undo(f"keys of database {run.database}", moment)
            run.load(self.batches(replace(selection, shift_ms=selection.shift_ms + offset_ms)))

    def _tell_discarded(self, sender: CommandSender) -> None:
        try:
            count = _count_discarded(self.nodes, sender, self.selection)
        except EraftError as error:  # a flush needs no list of keys from the leader's admin port
            if self.is_dry:
                raise
            count = f"keys that cannot be counted: {error}"
        print(f"--replace discards {count}", file=sys.stderr)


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
    """Add a hint to an interruption of the block, and to an error if `applies` returns True.

    OtherRestore gets no hint, because it is about another run than this one.
    """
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
    # The size includes the database's tag, which is one byte longer from database 10 on.
    if needs.key_bytes > limits.KEY_SIZE_BYTES:
        raise Unfit("a key is too long for that database: give --into with one below 10")
    if needs.value_bytes > (max_bytes := sender.max_value_bytes()):
        raise Unfit(
            f"the backup has a value of {needs.value_bytes} bytes, and the cluster takes"
            f" {max_bytes}: raise `value_size_bytes`"
        )
    table = group_copies.current_table(nodes)
    by_node = Counter[int]()
    owners = table.owners()
    for bucket, size_bytes in needs.bucket_bytes.items():
        by_node.update(dict.fromkeys(table.groups[owners[bucket]].node_ids, size_bytes))
    for node in status_report.ask_all(nodes.addresses).values():
        room_bytes = node.get("room_bytes")
        size_bytes = by_node[node.get("node_id", 0)]
        if room_bytes is not None and max(room_bytes, 0) < size_bytes:
            room, needed = (layout.size(it) for it in (max(room_bytes, 0), size_bytes))
            raise Unfit(
                f"node {node['node_id']} has room for {room}, and the keys need {needed}: add"
                " disk space, or delete keys first"
            )


def abandon(nodes: Nodes, selection: Selection) -> None:
    """End an unfinished restore, and let the clients in again."""
    if selection.database is None:
        has_changed = restoring.abandon_matching(nodes, selection)
        where = _CLUSTER
    else:
        with _database(nodes, selection, is_dry=False) as run:
            has_changed = run.abandon()
            where = f"database {run.database}"
    what = "without the keys that were to be restored" if has_changed else "as it was"
    print(f"{where} serves again, {what}")
