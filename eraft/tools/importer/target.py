"""The target of an import: the cluster, and the connection to it.

`eraft import` enters `opened`. The `Target` then makes a `Destination` for a plain copy of keys, or
a `Replayer` for a snapshot with later writes. It also checks that the keys will fit the sizes of
the databases. `occupancy.py` decides what becomes of the keys that the cluster has already.
"""

from __future__ import annotations

import contextlib
import hashlib
import secrets
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass

from eraft.databases import STANDALONE
from eraft.errors import ConfigError, EraftError
from eraft.tools.backup import clock_offsets, group_copies, restoring
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_sender import CommandSender
from eraft.tools.backup.size_limits import SizeLimits
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.credentials import mine
from eraft.tools.cluster_client.nodes import Nodes, mode_of
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import volumes
from eraft.tools.importer.destination import Destination, tags_of
from eraft.tools.importer.left_behind import ReportFile
from eraft.tools.importer.libraries import OwnLibraries
from eraft.tools.importer.new_keys import NewKeys
from eraft.tools.importer.occupancy import Existing, Occupancy
from eraft.tools.importer.replay.checkpoints import Checkpoints
from eraft.tools.importer.replay.replayer import Replayer
from eraft.tools.importer.source import Server
from eraft.tools.importer.volumes import Volume


@dataclass(slots=True)
class Target:
    """The cluster, and which databases of the source it gets; see `Destination`."""

    nodes: Nodes
    sender: CommandSender
    mode: str
    is_upgraded: bool
    """Whether the cluster takes paged strings, hash fields that expire, and replays."""
    only: int | None
    into: int | None
    report: ReportFile
    size_limits: SizeLimits
    existing: Existing | None
    own_libraries: OwnLibraries
    new_keys: NewKeys
    occupancy: Occupancy

    def destination(self) -> Destination:
        """Return the destination for whole keys. Call `make_room` before it gets the first one."""
        made = Destination(self.new_keys, self.mode, self.only, self.into)
        made.is_upgraded = self.is_upgraded
        made.left.file = self.report
        made.own_libraries = self.own_libraries
        self.new_keys.on_conflict = made.on_conflict
        self.new_keys.before_keys = self.occupancy.mark
        self.sender.offsets_ms = clock_offsets.by_bucket(self.nodes)
        return made

    def make_room(self, fingerprint: str, filled: Callable[[], Collection[int]]) -> None:
        """Called after the checks of the source, before any effect: see `Occupancy.make_room`."""
        self.new_keys.source = fingerprint or secrets.token_hex(16)
        self.occupancy.make_room(fingerprint, filled)

    def check_fit(self, load: Callable[[Destination], object]) -> None:
        """Run `load` without an effect, and refuse or warn if its keys exceed a database's size."""
        if not self.size_limits.sizes:
            return
        volume = Volume(self.sender.max_value_bytes())
        load(Destination(volume, self.mode, self.only, self.into))
        self.size_limits.refuse_excess(volume.lasting_bytes)
        self.size_limits.warn(volume.estimated_bytes, brings_all=False)

    def estimate_fit(self, server: Server, *, is_followed: bool) -> None:
        """Warn if the keys of a server seem to exceed a database's size."""
        if not self.size_limits.sizes:
            return
        new_bytes = volumes.of_server(server, tags_of(self.mode, self.only, self.into))
        # A replay begins in empty databases, so their keys are an earlier copy of the same data.
        size_limits = SizeLimits(self.size_limits.sizes) if is_followed else self.size_limits
        size_limits.warn(new_bytes, brings_all=is_followed)

    def replayer(self) -> Replayer:
        """Return the destination for a snapshot and the writes behind it."""
        if self.mode != STANDALONE:
            raise ConfigError(
                "replaying Redis's writes needs --mode standalone. For this cluster, import into"
                " `eraft dev` first, then copy with `eraft export - | eraft import -`"
            )
        if not self.is_upgraded:
            raise CommandFailed("the cluster cannot replay writes before `eraft upgrade finish`")
        if self.existing is Existing.MERGE:
            raise ConfigError(
                f"{Existing.MERGE} cannot replay Redis's writes, which could change the cluster's"
                " keys. Import into `eraft dev` first, then copy with `eraft export - | eraft"
                " import - --merge`"
            )
        made = Replayer(Checkpoints(self.sender), self.only, self.into)
        made.own_libraries = self.own_libraries
        made.left.file = self.report
        return made


@contextlib.contextmanager
def opened(
    nodes: Nodes,
    only: int | None,
    into: int | None,
    report: ReportFile,
    existing: Existing | None = None,
) -> Iterator[Target]:
    """Yield the target. If the block fails in the middle of a collection, that part is deleted."""
    mode = mode_of(nodes)
    addresses = restoring.client_addresses(nodes)
    tags = tags_of(mode, only, into)
    replaces = existing is Existing.REPLACE
    database = only if into is None else into
    size_limits = SizeLimits.of_cluster(nodes, database, keeps_keys=not replaces)
    stored = group_copies.copy_accounts(nodes).libraries
    codes = {it.name.encode("latin-1"): it.code.encode("latin-1") for it in stored}
    # A cluster with the newest format takes large strings, and hash fields that expire.
    is_upgraded = backup_format.format_of(nodes) == backup_format.FORMAT
    with _connected(nodes, addresses, mode, is_upgraded) as sender:
        new_keys = NewKeys(sender)
        occupancy = Occupancy(nodes, sender, mode, tags, existing)
        with _only_whole_keys(sender, new_keys, occupancy):
            yield Target(
                nodes,
                sender,
                mode,
                is_upgraded,
                only,
                into,
                report,
                size_limits,
                existing,
                OwnLibraries(codes, replaces),
                new_keys,
                occupancy,
            )


@contextlib.contextmanager
def _connected(
    nodes: Nodes, addresses: dict[str, str], mode: str, is_upgraded: bool
) -> Iterator[CommandSender]:
    """Yield a sender to the client ports.

    A certificate does not authenticate on a client port. An operator who has only a certificate
    gets a temporary user.
    """
    with contextlib.closing(CommandSender(addresses, mode)) as sender:
        if mine.user or not sender.wants_login():
            yield sender
            return
    user = f"eraft-import-{secrets.token_hex(4)}"
    password = secrets.token_hex(32).encode()
    digest = hashlib.sha256(password).hexdigest()
    rules = ["~*", "+@read", "+set", "+cluster|slots", "+time"]
    if is_upgraded:
        rules += ("+@write", "+eraft.replay", "+function")
    if backup_format.format_of(nodes) > 1:  # an earlier release refuses rules for unknown commands
        rules += (
            "+eraft.fill",
            "+eraft.once",
            "+del",
            "+renamenx",
            "+function|load",
            "+config|get",
        )
    if mode == STANDALONE:
        rules.append("+eraft.stored")
    group_copies.ask_metaserver(nodes, "SETUSER", user, "reset", "on", f"#{digest}", *rules)
    sender = CommandSender(addresses, mode, user, password)
    try:
        for where in addresses.values():
            with contextlib.suppress(admin.Unreachable):
                # This waits until the node knows the new user.
                restoring.logged_in(where, user, password).close()
        yield sender
    finally:
        sender.close()
        nodes.ask("META", "DELUSER", user)


@contextlib.contextmanager
def _only_whole_keys(
    sender: CommandSender, new_keys: NewKeys, occupancy: Occupancy
) -> Iterator[None]:
    """If an import fails, delete its staged keys. If that fails too, name one in the error."""
    try:
        yield
    except (EraftError, OSError, KeyboardInterrupt) as error:
        if not (note := _discard_staged(sender, new_keys, occupancy)):
            raise
        if isinstance(error, KeyboardInterrupt):
            raise KeyboardInterrupt(*error.args, note) from None
        kind = ConfigError if isinstance(error, ConfigError) else CommandFailed
        raise kind(f"{error}; {note}") from error


def _discard_staged(sender: CommandSender, new_keys: NewKeys, occupancy: Occupancy) -> str:
    """Try to delete the staged keys; return in words what may be left, "" if nothing is."""
    if not new_keys.staged:
        return ""
    try:
        sender.begin_clean_up()
        new_keys.discard_staged(new_keys.staged)
    except (EraftError, KeyboardInterrupt) as error:
        name = sender.name_of(next(iter(new_keys.staged.values())))
        why = str(error) or "interrupted"
        return f"incomplete copies may be left, such as the key {name}: delete them ({why})"
    if not new_keys.has_added:
        # A marker that stays does no harm, and expires.
        with contextlib.suppress(EraftError):
            occupancy.withdraw()
    return ""
