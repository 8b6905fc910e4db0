"""The client that loads keys into a cluster, for restores and imports.

It routes the commands by hash slot, pipelines them to all nodes in parallel, and retries them
through redirections and failovers. A command that makes a whole key is idempotent. A *piece* of a
larger collection is not, so it is sent with an idempotency token.
"""

from __future__ import annotations

import secrets
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import groupby
from math import inf
from typing import Any, Final

from eraft import limits
from eraft._impl import hashing
from eraft.databases import CLUSTER, STANDALONE, split_key
from eraft.errors import EraftError
from eraft.quoting import shown
from eraft.shardkv.types import pieces, row_commands
from eraft.tools.backup.command_reader import Command
from eraft.tools.backup.redis_commands import library_command
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.credentials import Credentials, mine
from eraft.tools.failures import CommandFailed
from eraft.types import BUCKETS

_PIPELINE: Final = 4096
"""Commands that are sent before their replies are read."""
_RETRY_TIMEOUT_S: Final = 60.0
"""How long failed commands are retried: less than limits.TOKEN_MS."""
_REMOVAL_TIMEOUT_S: Final = 5.0
"""How long the removal of an incomplete key is retried, when the command has failed already."""
_THREADS: Final = 16
"""How many nodes are sent commands at the same time."""
_FULL: Final = "OOM"
_FULL_TIMEOUT_S: Final = 5.0
"""How long OOM errors are retried without progress. Eviction takes less, and a quota stays full."""
_RETRYABLE: Final = ("MOVED", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MISCONF", "TIMEOUT", _FULL)
"""Error codes after which a command is retried. One that makes a whole key is idempotent."""
NO_COLLECTIONS: Final = "it supports only strings: upgrade all nodes, then `eraft upgrade finish`"


class KeyRefused(CommandFailed):
    """A command that the cluster has not applied."""

    def __init__(self, key: bytes, name: str, why: str) -> None:
        self.key = key
        self.why = why
        if why.startswith(admin.UNREADABLE):  # newer nodes name the setting
            why += "; see `value_size_bytes`"
        elif why.startswith(f"unknown command '{pieces.FILL.decode()}'"):  # newer nodes say why
            why = NO_COLLECTIONS
        super().__init__(f"the cluster refuses the key {name}: {why}")


class CommandSender:
    """A blocking cluster client with one connection to each node's client port."""

    def __init__(
        self,
        addresses: Mapping[str, str],
        mode: str = CLUSTER,
        user: str = "",
        password: bytes = b"",
    ) -> None:
        """`addresses` maps each node's advertised client address to the address to dial.

        One node that answers is enough. Without a user, the command line's one is used.
        In standalone mode, keys have the tags of their databases.
        """
        self._dialled = addresses
        self._mode = mode
        self._nodes = deque(addresses)
        """All nodes that are known; the first one is asked who serves which bucket."""
        self._login = Credentials(user, password, mine.context) if user else mine
        self._connections: dict[str, admin.Connection] = {}
        self._owners: list[str] = []
        """By bucket: the node that serves it. Empty until `_learn` has asked, and after a retry."""
        self.offsets_ms: Sequence[int] = ()
        """By bucket: what is added to absolute expiry times, as its group's clock is off."""
        self.timeout_s = _RETRY_TIMEOUT_S
        """How long `request` retries."""
        self.on_retry: Callable[[str], None] = lambda _why: None
        """Called with the reason before each retry."""
        self._pool = ThreadPoolExecutor(_THREADS)

    def close(self) -> None:
        """End all connections."""
        self._pool.shutdown(cancel_futures=True)
        for connection in self._connections.values():
            connection.close()

    def call(self, *command: str | bytes | int) -> Any:
        """Send a command to any node; if it cannot be reached, the next call asks another one."""
        where = self._nodes[0]
        try:
            return self._to(where).call(*command)
        except admin.Unreachable:
            self._nodes.rotate(-1)
            self._lose(where)
            raise

    def name_of(self, key: bytes) -> str:
        """Return a stored key as its user knows it."""
        found = split_key(key) if self._mode == STANDALONE else None
        return shown(key) if found is None else f"{shown(found[1])} in database {found[0]}"

    def request(self, data: bytes, key: bytes = b"") -> Any:
        """Return the reply to an idempotent command, from the leader of a key; may be Refused."""
        try:
            return self._execute([Command(key, data)], self.timeout_s)[key]
        except KeyRefused as error:
            raise admin.Refused(error.why) from None

    def for_each(self, name: str, keys: Iterable[bytes], *args: str) -> dict[bytes, Any]:
        """Send an idempotent command for each key; return the replies by key."""
        commands = [Command(it, admin.encode(name, it, *args)) for it in keys]
        return self._execute(commands, self.timeout_s)

    def replies_to(
        self, commands: Sequence[Command], *, keeps_errors: bool = False
    ) -> dict[bytes, Any]:
        """Send idempotent commands as they are; return the replies by key.

        With `keeps_errors`, a command that the cluster refuses for good has `Refused` as its reply.
        """
        return self._execute(commands, self.timeout_s, keeps_errors=keeps_errors)

    def set_unless_full(self, key: bytes) -> None:
        """Set a key to an empty string, but give up silently if its group's disks are full."""
        self._execute([Command(key, admin.encode("SET", key, ""))], self.timeout_s, "MISCONF")

    def wants_login(self) -> bool:
        """Whether the cluster requires authentication that this client lacks."""
        try:
            self._learn()
        except admin.Refused as error:
            return str(error).startswith("NOAUTH")
        except EraftError:  # `send` tries longer
            pass
        return False

    def max_value_bytes(self) -> int:
        """Return the cluster's `value_size_bytes`, or the default if the user may not ask."""
        try:
            reply = self.request(admin.encode("CONFIG", "GET", "proto-max-bulk-len"))
        except admin.Refused:
            reply = []
        return int(reply[1]) if reply else limits.LARGEST_VALUE_BYTES

    def load_library(self, code: bytes) -> None:
        """Load or replace a library of functions; Refused if the cluster does not take it."""
        self.request(library_command(code))

    def flush(self, where: str) -> None:
        """Delete all keys of the groups that a node leads."""
        self._to(where).call("FLUSHALL")

    def send(self, commands: Sequence[Command]) -> None:
        """Execute all commands; CommandFailed if the cluster refuses one."""
        for are_whole, run in groupby(commands, lambda it: it.begins_key and it.ends_key):
            if are_whole:
                self._execute(self.shifted(list(run)), _RETRY_TIMEOUT_S)
            else:
                for piece in run:
                    self.send_piece(piece)

    def send_piece(self, piece: Command) -> int:
        """Execute a part of a collection exactly once; return how many elements the key has.

        Without a token, an attempt that seemed lost could arrive late, and begin the key anew.
        """
        ((key, data, *_),) = self.shifted([piece])
        (args,) = row_commands.split(data)
        once = row_commands.encode([b"ERAFT.ONCE", key, secrets.token_bytes(16), *args])
        count: int = self._execute([Command(key, once)], _RETRY_TIMEOUT_S)[key]
        return count

    def begin_clean_up(self) -> None:
        """Drop the connections, which may have commands under way, and retry only briefly."""
        self.close()
        self._connections = {}
        self._pool = ThreadPoolExecutor(_THREADS)
        self.timeout_s = _REMOVAL_TIMEOUT_S

    def _execute(
        self, left: Sequence[Command], timeout_s: float, *tolerated: str, keeps_errors: bool = False
    ) -> dict[bytes, Any]:
        """Execute commands in any order, and retry them for `timeout_s`; return replies by key.

        An error with one of the `tolerated` codes ends the retries, without an exception.
        """
        deadline_s = time.monotonic() + timeout_s
        full_deadline_s = inf
        replies: dict[bytes, Any] = {}
        while left:
            count = len(left)
            why = ""
            try:
                if not self._owners:
                    self._learn()
                deliver = partial(
                    self._deliver, on_reply=replies.__setitem__, keeps_errors=keeps_errors
                )
                results = list(self._pool.map(deliver, *self._sorted(left)))
                left = [command for failed, _ in results for command in failed]
                why = next((it for _, it in results if it), "")
            except admin.Refused as error:
                why = str(error)
                if not why.startswith(_RETRYABLE):
                    raise
            except CommandFailed:
                raise
            except EraftError as error:
                why = str(error)
            if why.startswith(tolerated):
                break
            if left:
                # The shorter deadline runs only while attempts end in OOM, and execute nothing.
                if len(left) < count or not why.startswith(_FULL):
                    full_deadline_s = inf
                else:
                    full_deadline_s = min(full_deadline_s, time.monotonic() + _FULL_TIMEOUT_S)
                if time.monotonic() > min(deadline_s, full_deadline_s):
                    raise CommandFailed(f"{len(left)} commands were not executed: {why}")
                self.on_retry(why)
                self._owners = []
                time.sleep(0.2)
        return replies

    def shifted(self, commands: Sequence[Command]) -> Sequence[Command]:
        """Return the commands with their expiry times corrected for the clocks of their groups."""
        if not self.offsets_ms:
            return commands
        return [
            Command(key, row_commands.shifted(data, self.offsets_ms[hashing.bucket_of(key)]))
            for key, data, *_ in commands
        ]

    def _sorted(self, commands: Sequence[Command]) -> tuple[list[str], list[list[Command]]]:
        """Group the commands by node; return the nodes and their commands."""
        found: defaultdict[str, list[Command]] = defaultdict(list)
        buckets = hashing.buckets_of([command.key for command in commands])
        for command, bucket in zip(commands, buckets, strict=True):
            found[self._owners[bucket]].append(command)
        return list(found), list(found.values())

    def _learn(self) -> None:
        """Ask which node serves which bucket."""
        owners = [self._nodes[0]] * BUCKETS
        named = admin.read_slots(self.call("CLUSTER", "SLOTS"), owners)
        self._nodes = deque(dict.fromkeys((*self._nodes, *named)))
        self._owners = owners

    def _to(self, where: str) -> admin.Connection:
        """Return the connection to a node. In standalone mode, it takes keys with their tags."""
        if where not in self._connections:
            dialled = self._dialled.get(where, where)
            self._connections[where] = admin.Connection(dialled, answer_s=30.0, login=self._login)
            if self._mode == STANDALONE:
                try:
                    self._connections[where].call("ERAFT.STORED")
                except BaseException:  # this connection would give each key a second tag
                    self._lose(where)
                    raise
        return self._connections[where]

    def _lose(self, where: str) -> None:
        """Drop a broken connection; the next command reconnects."""
        broken = self._connections.pop(where, None)
        if broken is not None:
            broken.close()

    def _deliver(
        self,
        where: str,
        commands: list[Command],
        on_reply: Callable[[bytes, Any], None],
        *,
        keeps_errors: bool = False,
    ) -> tuple[list[Command], str]:
        """Send commands to a node; return the commands to retry, and the reason."""
        failed: list[Command] = []
        why = ""
        for start in range(0, len(commands), _PIPELINE):
            batch = commands[start : start + _PIPELINE]
            try:
                replies = self._to(where).pipeline(b"".join(it.data for it in batch), len(batch))
            except admin.Unreachable as error:
                self._lose(where)
                return failed + commands[start:], str(error)
            for command, reply in zip(batch, replies, strict=False):
                is_error = isinstance(reply, admin.Refused)
                if is_error and str(reply).startswith(_RETRYABLE):
                    why = str(reply)
                    failed.append(command)
                elif is_error and not keeps_errors:
                    raise KeyRefused(command.key, self.name_of(command.key), str(reply))
                else:
                    on_reply(command.key, reply)
        return failed, why
