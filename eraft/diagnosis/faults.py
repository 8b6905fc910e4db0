"""Fault codes, by which the diagnosis of a cluster decides.

A fault is a message for operators, such as "the log is damaged". Each carries a code, so that the
diagnosis need not parse its words. Nodes send the codes in a separate field, `codes`, beside the
messages. Earlier releases send no codes, so `code_of` guesses theirs from the text.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from eraft import schema
from eraft.errors import ProtocolError


class Code(StrEnum):
    """The kind of a fault. If a node has several, the first in this order decides the next step.

    Nodes send these values, so they never change. The codes of later releases count as OTHER.
    """

    SUSPENDED = "suspended"
    """A replica is quarantined until its node restarts."""
    FORMATTED_AGAIN = "formatted-again"
    """A node has come back under its old id, but with a new data directory."""
    REMOVED = "removed"
    """The node was removed from the cluster, but still runs."""
    BOOTSTRAP_LIST = "bootstrap-list"
    """Two nodes were formatted with different lists of the metaserver's first members."""
    TLS = "tls"
    """TLS between two nodes fails, or only one of them speaks it."""
    CERTIFICATE = "certificate"
    """A certificate is not trusted, or is that of another cluster or machine."""
    VERSION = "version"
    """The cluster uses a protocol version that the node does not know."""
    HANDSHAKE = "handshake"
    """The handshake of two nodes is malformed, or has timed out."""
    NO_CONNECTION = "no-connection"
    LOG_DAMAGED = "log-damaged"
    QUARANTINED = "quarantined"
    DISK_FULL = "disk-full"
    DISK_STALLED = "disk-stalled"
    """The disk has not answered for some time."""
    STORE_STALLED = "store-stalled"
    """RocksDB takes no writes for now."""
    OTHER = "other"

    @classmethod
    def _missing_(cls, value: object) -> Code:
        return cls.OTHER


class Fault(str):
    """A message for operators, with its code. Logs and JSON have only the message."""

    __slots__ = ("code",)
    code: Code

    def __new__(cls, text: str, code: Code = Code.OTHER) -> Fault:
        fault = super().__new__(cls, text)
        fault.code = code
        return fault

    def __str__(self) -> Fault:
        """Keep the code in `str(error)` of an exception whose message is a fault."""
        return self


_RELEASED_TEXTS: Final = {
    "until this node starts again": Code.SUSPENDED,
    "formatted again": Code.FORMATTED_AGAIN,
    "--metaserver list": Code.BOOTSTRAP_LIST,
    "TLS": Code.TLS,
    "certificate": Code.CERTIFICATE,
    "version": Code.VERSION,
    "greeting": Code.HANDSHAKE,
    "log is damaged": Code.LOG_DAMAGED,
    "is quarantined": Code.QUARANTINED,
    "disk space": Code.DISK_FULL,
    "disk": Code.DISK_STALLED,
}
"""Parts of the messages of releases that send no codes; the first match counts. Do not add any."""


def code_of(message: str) -> Code:
    """Return the code of a message, which is guessed if it came without one."""
    if isinstance(message, Fault):
        return message.code
    return next((code for part, code in _RELEASED_TEXTS.items() if part in message), Code.OTHER)


def of_storage(
    damage: str, quarantined: Iterable[tuple[int, str]], full: str, stall: str
) -> list[Fault]:
    """Return the faults of a node's log, replicas, disk and store.

    The arguments give the reason for each fault. An empty reason means that there is no such fault.
    """
    found = [
        ("the log is damaged: ", damage, Code.LOG_DAMAGED),
        *(
            (f"the replica of group {gid} is quarantined: ", why, Code.QUARANTINED)
            for gid, why in quarantined
        ),
        ("no writes are taken: ", full, Code.DISK_FULL),
        ("", stall, Code.STORE_STALLED),
    ]
    return [Fault(what + why, code) for what, why, code in found if why]


def write_codes(messages: Iterable[str]) -> list[tuple[str, Code]]:
    """Return the `codes` of a status or report: pairs of a message and its code."""
    return [(it, it.code) for it in messages if isinstance(it, Fault)]


def read_codes(pairs: object, where: str) -> dict[str, Fault]:
    """Return the faults in `codes`, by their messages; ProtocolError if it is malformed."""
    if not isinstance(pairs, list) or not all(
        isinstance(it, list) and [*map(type, it)] == [str, str] for it in pairs
    ):
        raise ProtocolError(f"{where}: codes: must be pairs of strings, not {schema.short(pairs)}")
    return {text: Fault(text, Code(code)) for text, code in pairs}
