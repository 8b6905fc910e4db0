"""The target of an import: the cluster, and the connection to it.

`eraft import` enters `opened`. The `Target` then makes a `Destination` for a plain copy of keys, or
a `Replayer` for a snapshot with later writes. It also checks that the keys will fit the sizes of
the databases.
"""

from __future__ import annotations

import contextlib
import hashlib
import secrets
from collections.abc import Callable, Iterator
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

    def destination(self) -> Destination:
        """Return the destination for whole keys, which replace those of the same names."""
        made = Destination(self.sender, self.mode, self.only, self.into)
        made.is_upgraded = self.is_upgraded
        made.left.file = self.report
        self.sender.offsets_ms = clock_offsets.by_bucket(self.nodes)
        return made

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
        made = Replayer(Checkpoints(self.sender), self.only, self.into)
        made.left.file = self.report
        return made


@contextlib.contextmanager
def opened(
    nodes: Nodes, only: int | None, into: int | None, report: ReportFile
) -> Iterator[Target]:
    """Yield the target. If the block fails in the middle of a collection, that key is deleted."""
    mode = mode_of(nodes)
    addresses = restoring.client_addresses(nodes)
    size_limits = SizeLimits.of_cluster(nodes, only if into is None else into, keeps_keys=True)
    # A cluster with the newest format takes large strings, and hash fields that expire.
    is_upgraded = backup_format.format_of(nodes) == backup_format.FORMAT
    with _connected(nodes, addresses, mode, is_upgraded) as sender, _only_whole_keys(sender):
        yield Target(nodes, sender, mode, is_upgraded, only, into, report, size_limits)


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
    rules = ["~*", "+set", "+cluster|slots", "+time"]
    if is_upgraded:
        rules += ("+@write", "+eraft.replay", "+function")
    if backup_format.format_of(nodes) > 1:  # an earlier release refuses rules for unknown commands
        rules += ("+eraft.fill", "+eraft.once", "+del", "+function|load", "+config|get")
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
def _only_whole_keys(sender: CommandSender) -> Iterator[None]:
    """If an import fails within a collection, delete that key, and name it in the error."""
    try:
        yield
    except (EraftError, OSError, KeyboardInterrupt) as error:
        if sender.incomplete is None:
            raise
        note = _remove_incomplete(sender, sender.incomplete)
        if isinstance(error, KeyboardInterrupt):
            raise KeyboardInterrupt(*error.args, note) from None
        kind = ConfigError if isinstance(error, ConfigError) else CommandFailed
        raise kind(f"{error}; {note}") from error


def _remove_incomplete(sender: CommandSender, key: bytes) -> str:
    """Try to delete a key; return the outcome in words."""
    name = sender.name_of(key)
    try:
        sender.remove(key)
    except (EraftError, KeyboardInterrupt) as error:
        why = str(error) or "interrupted"
        return f"the key {name} may be left incomplete, without its time to live: delete it ({why})"
    return f"the key {name} was incomplete, and has been removed"
