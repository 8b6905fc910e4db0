"""WATCH: the versions of watched keys, and the check that they have not changed before EXEC.

The version of a key that exists is the index of the entry that changed it last. The transaction
carries it into the log, and all replicas compare it when they apply the transaction.

A key that does not exist is harder: it may be set and deleted again, which leaves no row. Only the
replica that has answered WATCH notes such deletions, in memory. So that replica has to validate the
transaction itself, on the write set of its next entry. No transaction in the log watches an absent
key. If the replica has forgotten the key, or installed a snapshot, the key counts as changed.
An absent key has a negative version: see `watch_key`.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from eraft._impl import apply, resp
from eraft._impl import row_codec as codec
from eraft.shardkv.types.keyspace import View

_NO_EPOCH = 0
"""No served bucket has this epoch, so a transaction with it always fails."""


@dataclass(slots=True)
class Watched:
    """Keys of one bucket as they were when a client began to watch them."""

    epoch: int
    """The epoch of the bucket's last move. After another move, versions cannot be compared: they
    are indexes in the log of another group."""
    versions: dict[bytes, int]
    """The version of each key, as `watch_key` returns it."""
    size_bytes: int
    """The size of all keys."""

    def add(self, later: "Watched") -> None:
        """Add keys that are watched from now on. A key that is watched keeps its first version."""
        for key, version in later.versions.items():
            if key not in self.versions:
                self.versions[key] = version
                self.size_bytes += len(key)
        if later.epoch != self.epoch:  # the bucket has moved in between
            self.epoch = _NO_EPOCH

    @classmethod
    def decode(cls, watched: bytes) -> "Watched":
        """Return what `encode` was called on."""
        epoch, pairs = _decode(watched)
        versions = dict(pairs)
        return cls(epoch, versions, sum(map(len, versions)))

    def encode(self) -> bytes:
        """Return an array of the epoch, and then each key with its version."""
        array = [b"%d" % self.epoch]
        for key, version in self.versions.items():
            array += (key, b"%d" % version)
        return resp.encode_one(array, 2)


def watch_key(view: View, row_key: bytes) -> int:
    """Return the index of the entry that changed a key last; ~(applied index) if it is absent.

    The complement is negative even for index 0, and tells since when the key has been absent.
    """
    return view.version_of(row_key) or ~view.watch_absence(row_key)


def has_absent_key(watched: bytes) -> bool:
    """Return whether one of the encoded keys did not exist when it was watched."""
    return bool(watched) and any(version < 0 for _, version in _decode(watched)[1])


def watched_keys(watched: bytes) -> list[bytes]:
    """Return the encoded keys."""
    return [key for key, _ in _decode(watched)[1]] if watched else []


def changed(view: View, watched: bytes, epoch: int) -> bool:
    """Return whether a key may have changed since it was watched.

    `epoch` is the present one of the bucket.
    """
    if not watched:
        return False
    watched_epoch, versions = _decode(watched)
    return watched_epoch != epoch or any(
        _key_changed(view, codec.data_key(view.prefix, key), version) for key, version in versions
    )


def _key_changed(view: View, row_key: bytes, version: int) -> bool:
    """Return whether one key may have changed.

    Entries of release fe358ae give an absent key the version 0, as `version_of` does.
    """
    if version < 0:
        return not view.stayed_absent(row_key, ~version)
    return view.version_of(row_key) != version


def _decode(watched: bytes) -> tuple[int, Iterator[tuple[bytes, int]]]:
    array, _ = apply.read_command(watched, 0)
    return int(array[0]), zip(array[1::2], map(int, array[2::2]), strict=True)
