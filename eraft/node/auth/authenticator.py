"""Authentication of clients, by this node's copy of the cluster's users.

The metaserver stores the users, together with the libraries of functions and the cluster's settings
(`Accounts`). Their *revision* counts the changes. Each node keeps a copy, so that a login needs no
request to the metaserver. The client and admin ports ask `Authenticator` for the user of a
connection. Commands such as ACL SETUSER change the metaserver's state through `change`.
"""

from __future__ import annotations

import hashlib
import hmac
import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.errors import ProtocolError
from eraft.metaserver.operation_kinds import AccountsChange, Operation
from eraft.metaserver.operations import ReadUsers
from eraft.metaserver.users import DEFAULT, Accounts, User
from eraft.node.auth.acl_log import AclLog
from eraft.node.turn import Turn
from eraft.shardkv.permissions import Permissions
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import is_loopback, split_address

logger = logging.getLogger("eraft.access")

# After a start, logins wait at most this long for another node's announcement, which tells whether
# the stored copy of the users is outdated.
USERS_UNHEARD_TICKS = 20
OnAnswer = Callable[[dict[str, Any]], None]
"""Gets {"ok": ...} or {"error": text}."""
Ask = Callable[[Operation, OnAnswer], None]
"""Asks the metaserver until it answers, or until that takes too long."""

Ends = tuple[str, str]
"""The addresses of the two ends of a connection, the client's first."""

_ROW: Final = b"users"
_DEFAULT: Final = DEFAULT.encode()

NOT_READY: Final = resp.ReplyError(b"LOADING this node does not know the cluster's users yet")
BEHIND: Final = resp.ReplyError(
    b"LOADING the users or functions have changed, and this node cannot get the newest ones"
)
RESTORING: Final = resp.ReplyError(b"LOADING a backup is being restored")
NO_PASSWORD: Final = resp.ReplyError(
    b"DENIED the cluster has no password yet, so each node serves only clients on its own machine."
    b" Set one there: ACL SETUSER default >password. Or start the nodes with --insecure"
)
NO_AUTH: Final = resp.ReplyError(b"NOAUTH Authentication required.")


class Account:
    """A user as this node enforces it."""

    __slots__ = ("name", "permissions", "user")

    def __init__(self, name: bytes, user: User, protocol: int = 1) -> None:
        self.name = name
        self.user = user
        self.permissions = Permissions(user, protocol)


class Propagation:
    """Tracks the revision of each other node, so that a change can wait until all have it.

    A node that has been silent for limits.PROPAGATION_S is not waited for.
    """

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._announced: dict[int, tuple[int, float]] = {}
        """By node: its revision, and when it has told that."""
        self._waiting: list[tuple[int, float, Callable[[], None]]] = []
        """The callers of `wait`, each as its revision, its deadline and its callback."""

    def is_complete(self, revision: int) -> bool:
        """Return whether all reachable nodes have a revision."""
        since_s = self._turn.now_s - limits.PROPAGATION_S
        return all(told >= revision or at_s < since_s for told, at_s in self._announced.values())

    @property
    def is_in_touch(self) -> bool:
        """Whether this node has heard from another one within limits.PROPAGATION_S.

        If not, it may have missed a change, because the other nodes wait for it only that long.
        A node that has never heard from another one counts as in touch.
        """
        since_s = self._turn.now_s - limits.PROPAGATION_S
        return not self._announced or any(at_s > since_s for _, at_s in self._announced.values())

    def wait(self, revision: int, callback: Callable[[], None]) -> None:
        """Call back once all reachable nodes have a revision, or after limits.PROPAGATION_S."""
        self._waiting.append((revision, self._turn.now_s + limits.PROPAGATION_S, callback))
        self.release()

    def on_revision(self, node_id: int, revision: int) -> None:
        """Called with the revision that another node has."""
        self._announced[node_id] = revision, self._turn.now_s
        self.release()

    def release(self) -> None:
        """End the waits that are over."""
        waiting, self._waiting = self._waiting, []
        for revision, deadline_s, callback in waiting:
            if self._turn.now_s >= deadline_s or self.is_complete(revision):
                callback()
            else:
                self._waiting.append((revision, deadline_s, callback))


class Authenticator:
    """This node's copy of the users, and of the libraries of functions, which are kept with them.

    Nodes announce their revisions to each other. A node that is behind asks the metaserver for the
    newer copy. It also asks the node that announced the revision, because the metaserver may have
    no quorum. The node stores its copy for its next start.

    A node without a copy admits no client. The exception is a node that bootstraps the metaserver
    (`founds`): it begins with the initial users.
    """

    def __init__(
        self,
        turn: Turn,
        rows: ReplicaRows,
        flush: Callable[[], None],
        ask: Ask,
        ask_node: Callable[[int], None],
        *,
        on_change: Callable[[], None],
        protocol: int,
        founds: bool,
        has_peers: bool,
        insecure: bool,
        awaits_password: bool,
    ) -> None:
        """Make the authenticator of a node.

        `flush` makes `rows` durable soon. `ask_node` asks another node for its copy, which comes to
        `on_copy`. `on_change` is called when the users have changed. `protocol` is the version
        that the cluster uses. With `insecure`, clients on other machines need no password either.
        With `awaits_password`, a supervisor sets a password whenever `default` has none.
        """
        self.accounts: dict[bytes, Account] = {}
        self.revision = -1
        """How often the users had been changed when this copy was made, -1 without a copy."""
        self.behind = False
        """Whether this node's copy may be outdated: the node has heard of a newer one, has just
        started and heard from no other node yet, or awaits the configured password. Logins and
        functions wait meanwhile.
        """
        self._behind_s = 0.0
        """Since when this node is behind."""
        self._unheard_ticks = USERS_UNHEARD_TICKS if has_peers else 0
        """How long this node still waits for the first message of another node."""
        self.only = b""
        """The one user whose clients are admitted while a backup is restored, b"" for all."""
        self.denials = AclLog(turn)
        self.propagation = Propagation(turn)
        self._on_change = on_change
        self._rows = rows
        self._flush = flush
        self._ask = ask
        self._ask_node = ask_node
        self._turn = turn
        self._ask_node_s = 0.0
        """When another node may be asked next."""
        self._insecure = insecure
        self._awaits_password = awaits_password
        self._protocol = protocol
        self._newest = 0
        """The newest revision that this node has heard of."""
        self.copy = Accounts(users={})
        """The users and the libraries as the metaserver keeps them."""
        self._asking = False
        self._waiting: list[tuple[int, Callable[[], None]]] = []
        """Callbacks that wait until this node has a revision."""
        row = rows.meta(_ROW)
        if row is not None:
            self._take(Accounts.from_json(row))
        elif founds:
            self._take(Accounts())

    # Clients

    @property
    def stale(self) -> bool:
        """Whether this node has been behind for too long to let anybody in, on any port."""
        return (
            0 <= self.revision < self._newest
            and self._turn.now_s - self._behind_s >= self._turn.hold_s
        )

    @property
    def why_behind(self) -> resp.ReplyError:
        """The error for a command that has waited for the newest users in vain."""
        return BEHIND if self.revision < self._newest else NOT_READY

    @property
    def waives_login(self) -> bool:
        """Whether the sentinel port tells addresses to strangers: clients without a login."""
        return not (self.copy.sentinel_login or self.stale)

    def admits(self, account: Account | None) -> bool:
        """Return whether a client that acts for this user may send commands."""
        return account is not None and self.only in (b"", account.name)

    def enter(self, addr: str, laddr: str) -> Account | None:
        """Return the user that a connection between these addresses has without a login.

        That is the default user if it needs no password, and otherwise None.
        """
        account = self.accounts.get(_DEFAULT)
        if self.stale or account is None or not account.user.is_open:
            return None
        return account if self._insecure or _is_local(addr, laddr) else None

    def refusal(self) -> resp.ReplyError:
        """Return the error for a command of a connection that is not admitted."""
        account = self.accounts.get(_DEFAULT)
        if account is None:
            return NOT_READY
        if self.stale:
            return BEHIND
        if self.only:
            return RESTORING
        return NO_PASSWORD if account.user.is_open else NO_AUTH

    def authenticate(self, name: bytes, password: bytes, ends: Ends) -> Account | None:
        """Return the user with this name if the password is right.

        A default user without a password is only for clients on the node's own machine, whatever
        password they send.
        """
        account = self.accounts.get(name)
        if self.stale or account is None or not account.user.enabled:
            return None
        if name == _DEFAULT and account.user.any_password:
            return self.enter(*ends)
        digest = hashlib.sha256(password).hexdigest()
        matches = [hmac.compare_digest(digest, known) for known in account.user.passwords]
        return account if account.user.any_password or any(matches) else None

    # Changes

    def change(self, operation: AccountsChange, on_answer: OnAnswer) -> None:
        """Ask the metaserver for a change; call `on_answer` once this node's copy has it."""

        def answered(answer: dict[str, Any]) -> None:
            if "error" in answer:
                on_answer(answer)
                return
            self._waiting.append((answer["ok"]["revision"], lambda: on_answer(answer)))
            self._hear_of(answer["ok"]["revision"])
            self._release()

        self._ask(operation, answered)

    def on_revision(self, node_id: int, revision: int) -> None:
        """Called with the revision that another node has."""
        self._unheard_ticks = 0
        self._hear_of(revision)
        self.propagation.on_revision(node_id, revision)
        now_s = self._turn.now_s
        if revision > self.revision and now_s >= self._ask_node_s:
            self._ask_node_s = now_s + limits.TABLE_REQUEST_INTERVAL_S
            self._ask_node(node_id)

    def _hear_of(self, revision: int) -> None:
        """Note that a revision exists, and fetch it if this node's copy is older."""
        # The copy was current up to now, so any time of being behind begins here.
        if self._newest <= self.revision:
            self._behind_s = self._turn.now_s
        self._newest = max(self._newest, revision)
        self._update_behind()
        self._ask_metaserver()

    def _update_behind(self) -> None:
        was_behind = self.behind
        self.behind = self._is_behind()
        # This resumes the logins that have waited, even if the users are the same as before.
        if was_behind and not self.behind:
            self._on_change()

    def _is_behind(self) -> bool:
        return self.revision >= 0 and (
            self.revision < self._newest or self._unheard_ticks > 0 or self._lacks_password()
        )

    def _lacks_password(self) -> bool:
        """Return whether the configured password is still to come.

        A supervisor without a certificate can set it only as `default`. If that user is disabled
        or no operator, clients would wait for ever.
        """
        account = self.accounts[_DEFAULT]
        return self._awaits_password and account.user.is_open and account.permissions.operates

    def tick(self) -> None:
        """Ask for the users if this node is behind."""
        self.propagation.release()
        if self._unheard_ticks:
            self._unheard_ticks -= 1
            self._update_behind()
        self._ask_metaserver()

    def _ask_metaserver(self) -> None:
        if self.revision < self._newest and not self._asking:
            self._asking = True
            self._ask(ReadUsers(), partial(self._answered, self._newest))

    def _answered(self, heard: int, answer: dict[str, Any]) -> None:
        """Take the metaserver's answer. `heard` was the newest known revision when it was asked."""
        self._asking = False
        if "error" in answer:
            # The metaserver has already made the changes that wait for a new copy. So their clients
            # get their answers, although this node's copy lacks the changes.
            self._release(everything=True)
            return
        self.on_copy(answer)
        # If even the metaserver lacks the announced revision, that revision does not exist.
        if self.behind and self._newest == heard:
            self._newest = self.revision
            self._update_behind()

    def on_copy(self, answer: dict[str, Any]) -> None:
        """Called with the answer of another node, or the metaserver, to a request for the users."""
        try:
            if "ok" in answer:
                self.learn(Accounts.from_dict(answer["ok"]))
        except ProtocolError as error:
            logger.error("received an invalid copy of the users: %s", error)

    def learn(self, accounts: Accounts) -> None:
        """Use these users from now on, if they are newer."""
        if accounts.revision <= self.revision:
            return
        self._take(accounts)
        self._rows.set_meta(_ROW, accounts.to_json())
        self._flush()
        self._on_change()
        self._release()

    def use_protocol(self, protocol: int) -> None:
        """Called with the cluster's protocol version, which decides on fast-path writes."""
        if protocol != self._protocol:
            self._protocol = protocol
            for name, account in self.accounts.items():
                self.accounts[name] = Account(name, account.user, protocol)
            self._on_change()

    def _take(self, accounts: Accounts) -> None:
        self.copy = accounts
        before = self.accounts
        self.accounts = {}
        for text, user in accounts.users.items():
            name = text.encode("latin-1")
            known = before.get(name)
            # An unchanged user keeps its `Account` object. So connections can tell by identity
            # whether they have to be authorized again.
            if known is None or known.user != user:
                known = Account(name, user, self._protocol)
            self.accounts[name] = known
        self.only = accounts.only.encode()
        self.revision = accounts.revision
        self._newest = max(self._newest, self.revision)
        self.behind = self._is_behind()

    def _release(self, everything: bool = False) -> None:
        """Answer the changes that this node's copy has by now, or with `everything` all of them."""
        waiting, self._waiting = self._waiting, []
        for revision, call in waiting:
            if everything or revision <= self.revision:
                call()
            else:
                self._waiting.append((revision, call))


def _is_local(addr: str, laddr: str) -> bool:
    """Return whether a connection comes from the node's own machine."""
    host = split_address(addr)[0]
    return host == split_address(laddr)[0] or is_loopback(host)
