"""The keys and prefixes that this node's clients cache, and the messages that invalidate them.

This is the table behind CLIENT TRACKING. For a client in the default mode, it remembers each key
that the client has read, until that key changes. For a client with BCAST, it has the client's
prefixes. `ChangeFeed` calls `invalidate` with the keys that have changed. An *origin* identifies
the client with NOLOOP that has changed them, which gets no message.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from eraft import limits
from eraft._impl import resp
from eraft.node.auth.authenticator import Account
from eraft.node.events.slow_subscribers import SlowSubscribers
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.session import Session
from eraft.node.session.tracker import Tracker

# The max number of keys that a tick evicts, as after `tracking-table-max-keys` was lowered.
EVICTED_AT_ONCE = 4096
_KEY_BYTES: Final = 360
"""The memory of a tracked key besides its name."""
_READER_BYTES: Final = 64
"""The memory for each client that has read a tracked key."""
_PUSH: Final = b">2\r\n$10\r\ninvalidate\r\n"
_MESSAGE: Final = b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"
_BROKEN: Final = b">2\r\n$21\r\ntracking-redir-broken\r\n:%d\r\n"


class TrackingTable:
    """Who is told when a key changes. `max_keys` returns the limit of keys, 0 for none."""

    def __init__(
        self,
        clients: Mapping[int, ConnectedClient],
        slow: SlowSubscribers,
        max_keys: Callable[[], int],
    ) -> None:
        self.trackers: dict[int, Tracker] = {}
        """By the id of their session."""
        self.keys: OrderedDict[bytes, set[int]] = OrderedDict()
        """The ids of the clients that have read each key, with the oldest key first. A client that
        has stopped tracking stays until the key is removed.
        """
        self.readers = 0
        """The total size of the sets in `keys`, for INFO."""
        self.prefixes: dict[bytes, set[int]] = {}
        """By prefix: the ids of the clients with BCAST that track it."""
        self._lengths: Counter[int] = Counter()
        """How many prefixes have each length."""
        self._size_bytes = 0
        self._clients = clients
        self._slow = slow
        self._max_keys = max_keys

    def begin(self, session: Session, tracker: Tracker) -> None:
        """Let a session begin to track, or continue with other options."""
        session.tracker = self.trackers[session.id] = tracker
        # A tracking client does not wait out an outage, as its invalidations would queue behind the
        # waiting reply.
        session.patience_s = 0.0
        if (receiver := self._clients.get(tracker.redirect)) is not None:
            receiver.session.patience_s = 0.0
        for prefix in tracker.prefixes:
            if prefix not in self.prefixes:
                self._lengths[len(prefix)] += 1
            self.prefixes.setdefault(prefix, set()).add(session.id)

    def end(self, session: Session) -> None:
        """Let a session track no longer, if it does."""
        tracker = self.trackers.pop(session.id, None)
        session.tracker = None
        for prefix in tracker.prefixes if tracker else ():
            self.prefixes[prefix].remove(session.id)
            if not self.prefixes[prefix]:
                del self.prefixes[prefix]
                self._lengths -= Counter([len(prefix)])
        if not self.trackers:
            self._forget_keys()

    def remember(self, client_id: int, keys: list[bytes]) -> None:
        """Track keys that a client is about to read.

        The reply must already have its place in the output, so that no invalidation can precede it.
        Too many keys are not tracked, but invalidated at once.
        """
        size_bytes = sum(map(len, keys)) + _KEY_BYTES * len(keys)
        if size_bytes > limits.TRACKED_AT_ONCE_BYTES:
            self.send(client_id, [keys])
            return
        for key in keys:
            self._add(client_id, key)
        # The limit of this eviction is at least the number of keys that were just added.
        self.evict(size_bytes // _KEY_BYTES + EVICTED_AT_ONCE)

    def evict(self, max_count: int = EVICTED_AT_ONCE) -> None:
        """Invalidate the oldest keys while there are too many."""
        max_keys = self._max_keys() or len(self.keys)
        messages: defaultdict[int, list[list[bytes] | None]] = defaultdict(list)
        for _ in range(max_count):
            if len(self.keys) <= max_keys and self._size_bytes <= limits.TRACKED_BYTES:
                break
            self._take(next(iter(self.keys)), 0, messages)
        self._send_all(messages)

    def invalidate(self, keys: list[bytes], origin: int) -> None:
        """Tell the clients that cache these keys, but not the one with this origin."""
        messages: defaultdict[int, list[list[bytes] | None]] = defaultdict(list)
        matching: defaultdict[bytes, list[bytes]] = defaultdict(list)
        for key in keys:
            if key in self.keys:
                self._take(key, origin, messages)
            for length in self._lengths:
                if length <= len(key) and key[:length] in self.prefixes:
                    matching[key[:length]].append(key)
        for prefix, matched in matching.items():
            visible: dict[Account, list[bytes]] = {}  # a prefix must not show the keys of others
            for client_id in self.prefixes[prefix]:
                account = self._clients[client_id].session.account
                if account is None or (origin and self.trackers[client_id].origin == origin):
                    continue
                if account not in visible:
                    visible[account] = account.permissions.readable(matched)
                if visible[account]:
                    messages[client_id].append(visible[account])
        self._send_all(messages)

    def invalidate_all(self) -> None:
        """Tell all tracking clients to empty their caches."""
        self._forget_keys()
        self._send_all({client_id: [None] for client_id in self.trackers})

    def _forget_keys(self) -> None:
        self.keys.clear()
        self.readers = self._size_bytes = 0

    def _add(self, client_id: int, key: bytes) -> None:
        readers = self.keys.get(key)
        if readers is None:
            readers = self.keys[key] = set()
            self._size_bytes += _KEY_BYTES + len(key)
        if client_id not in readers:
            readers.add(client_id)
            self.readers += 1
            self._size_bytes += _READER_BYTES

    def _take(self, key: bytes, origin: int, messages: dict[int, list[list[bytes] | None]]) -> None:
        """Stop tracking a key, and add its invalidation to the `messages` of each reader."""
        readers = self.keys.pop(key)
        self.readers -= len(readers)
        self._size_bytes -= _KEY_BYTES + len(key) + _READER_BYTES * len(readers)
        for client_id in readers:
            tracker = self.trackers.get(client_id)
            # The client has stopped tracking since its read, or has changed to BCAST.
            if tracker is None or tracker.prefixes:
                continue
            # The writer gets no message. It stays a reader, as it may have read the key after its
            # write.
            if origin and tracker.origin == origin:
                self._add(client_id, key)
            else:
                messages[client_id].append([key])

    def _send_all(self, messages: Mapping[int, Iterable[list[bytes] | None]]) -> None:
        for client_id, lists in messages.items():
            self.send(client_id, lists)

    def send(self, client_id: int, lists: Iterable[list[bytes] | None]) -> None:
        """Send a message for each list of keys, None for all, behind the replies under way."""
        tracker = self.trackers.get(client_id)
        if tracker is None:  # the messages of another client have ended it
            return
        client = self._clients[client_id]
        target = self._clients.get(tracker.redirect) if tracker.redirect else client
        if target is None or target.closed:
            tracker.is_broken = bool(tracker.redirect)
            if client.session.protocol == 3 and not client.closed:
                self._push(client, _BROKEN % tracker.redirect)
            return
        protocol = target.session.protocol
        # RESP2 has no pushes. As in Redis, only a subscriber that is the target of a REDIRECT can
        # get the message.
        if protocol == 2 and not (tracker.redirect and target.session.subscriptions):
            return
        head = _PUSH if protocol == 3 else _MESSAGE
        data = b"".join(head + resp.encode_one(keys, protocol) for keys in lists)
        if target is client and client.session.blocked is not None and tracker.has_read:
            # The push below overtakes the reply of the blocked command. So the message is sent a
            # second time, behind that reply.
            client.replies.open(0, protocol, 0.0).fill(data)
        self._push(target, data)

    def _push(self, client: ConnectedClient, data: bytes) -> None:
        client.replies.push(data)
        self._slow.watch(client)
