"""The settings of the whole cluster, which the metaserver keeps in the record of the users.

Each setting is declared once, as a field of `ClusterSettings`. Everything else is derived from that
declaration: CONFIG GET and SET, the logged operation, the stored field, the directive of `eraft
dev`, the restore of a backup, and docs/reference/settings.md.
"""
# ruff: noqa: RUF009 (`_setting` returns a field)

from dataclasses import dataclass, field, fields
from enum import StrEnum
from typing import Annotated, Any, Final, TypeVar

from eraft import features, schema
from eraft.errors import ProtocolError
from eraft.metaserver import database_sizes as sizes
from eraft.metaserver import watched_queues as watched
from eraft.metaserver import zone_choices
from eraft.metaserver.libraries import read_text
from eraft.metaserver.setting_values import InvalidValue, Read, names, number, one_of, yes_or_no

ALL_CLASSES: Final = "g$lshzxetd"
"""The classes of keyspace notifications that the flag A stands for."""
CHANNELS: Final = "KE"
"""The flags that choose the channels of notifications: K for keyspace, and E for keyevent."""
_T = TypeVar("_T")


@dataclass(slots=True, frozen=True)
class ClusterSetting:
    """The declaration of a setting. Its default is a bool, an int, a str or a `StrEnum`."""

    attribute: str
    """The field of `ClusterSettings`, and of the stored record."""
    default: Any
    name: bytes
    protocol: int
    """The first protocol version in which the setting can be changed."""
    text: str
    """The description in the manual."""
    takes: Read | None = None
    """The parser of an int or a str, from `setting_values.py`."""
    formerly: Any = None
    """The value that is in effect before version `protocol`, None if that is the default. When an
    open cluster is upgraded, this value is stored, so that the cluster keeps its behaviour."""
    lacking: bytes = b"such settings"
    """The name of the feature in the error "there are no ...", before version `protocol`."""
    logged_as: str = "value"
    """The name of the field that has the new value in the logged operation."""

    @property
    def choices(self) -> list[str]:
        """The values of a `StrEnum`."""
        return list(type(self.default)) if isinstance(self.default, StrEnum) else []

    @property
    def annotation(self) -> object:
        """The annotation by which a `schema.Codec` reads the value."""
        kind = type(self.default)
        if issubclass(kind, str):
            return Annotated[kind, self._read_choice if self.choices else read_text]
        return kind

    def _read_choice(self, value: object, where: str) -> object:
        if value not in self.choices:
            known = ", ".join(self.choices)
            raise ProtocolError(f"{where}: must be of {known}, not {schema.short(value)}")
        return type(self.default)(value)

    def read(self, given: bytes) -> bytes:
        """Return an argument of CONFIG SET as CONFIG GET shows it; raise InvalidValue."""
        if self.choices:
            return one_of(*(it.encode() for it in self.choices))(given)
        return (self.takes or yes_or_no)(given)

    def lacks(self, value: Any, protocol: int) -> bytes:
        """Return the feature that a value needs and that this protocol version lacks, or b""."""
        if protocol < self.protocol:
            return self.lacking
        # A second choice of zones, as in `east/west`, came later than its setting.
        has_choices = self.name == b"leader-zones" and zone_choices.SEPARATOR.decode() in value
        return b"second choices" if has_choices and protocol < features.ZONE_CHOICES else b""

    def value(self, settings: "ClusterSettings", protocol: int) -> Any:
        """Return the value that is in effect in a cluster of this version."""
        if protocol < self.protocol and self.formerly is not None:
            return self.formerly
        return getattr(settings, self.attribute)


def _setting(default: _T, name: bytes, protocol: int, text: str, **more: Any) -> _T:
    """Declare a setting as a dataclass field. `more` has further fields of `ClusterSetting`."""
    return field(default=default, metadata=dict(more, name=name, protocol=protocol, text=text))


class Redeliver(StrEnum):
    """The pops whose elements return to their keys if the reply may not have been sent."""

    BLOCKING = "blocking"
    ALL = "all"
    NEVER = "never"
    """An element goes to one client at most, and may be lost with the node of that client."""


def _notification_flags(value: bytes) -> bytes:
    """Check a value of `notify-keyspace-events`, and return its flags in their canonical order."""
    known = ALL_CLASSES + "n" + CHANNELS
    if value.translate(None, b"Am" + known.encode()):
        raise InvalidValue(b"Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
    if b"m" in value:
        raise InvalidValue(b"key misses are not reported, as reads are not logged: leave out 'm'")
    implied = ALL_CLASSES if b"A" in value else ""
    flags = "".join(it for it in known if it in implied or ord(it) in value)
    return flags.replace(ALL_CLASSES, "A").encode()


@dataclass(slots=True, frozen=True, kw_only=True)
class ClusterSettings:
    """A record with the settings that all nodes share.

    Replicas compare digests of the stored record. So the fields keep their names, their defaults
    and their order.
    """

    notifications: str = _setting(
        "",
        b"notify-keyspace-events",
        features.EVENTS,
        "flags of the [keyspace notifications](notifications.md) that are published",
        takes=_notification_flags,
        lacking=b"keyspace events",
        logged_as="flags",
    )
    redeliver: Redeliver = _setting(
        Redeliver.BLOCKING,
        b"redeliver",
        features.TICKETS,
        "which pops [put their element back](../guarantees/jobs.md#choose-redeliver) if the"
        " reply may not have reached the client",
        formerly=Redeliver.NEVER,  # earlier releases have promised one delivery at most
        lacking=b"redeliveries",
        logged_as="pops",
    )
    lease_reads: bool = _setting(
        False,
        b"lease-reads",
        features.LEASES,
        "let a leader answer reads without asking a majority while it holds a"
        " [lease](protocol.md#lease-reads)",
        lacking=b"lease reads",
        logged_as="enabled",
    )
    watched_queues: str = _setting(
        "",
        b"watched-queues",
        features.WATCHED_QUEUES,
        "the [queues that you have named](queues.md#named-queues) for monitoring, each with"
        " the max age of its jobs; `eraft queues watch` sets this",
        takes=watched.read,
        lacking=b"named queues",
    )
    leader_zones: str = _setting(
        "",
        b"leader-zones",
        features.LEADER_ZONES,
        "the [zones](../deploy/zones.md) that are preferred for leaders and for Sentinel's"
        " master; `east,west` prefers both equally, and `east/west` takes west only while"
        " east cannot lead",
        takes=zone_choices.read,
        lacking=b"preferred zones",
    )
    sentinel_names: str = _setting(
        "",
        b"sentinel-names",
        features.SENTINEL_SETTINGS,
        "further names under which [Sentinel](protocol.md#sentinel) lists the master",
        takes=names,
        lacking=b"further master names",
    )
    sentinel_login: bool = _setting(
        True,
        b"sentinel-login",
        features.SENTINEL_SETTINGS,
        "require a login for [discovery](protocol.md#sentinel) at the `sentinel` port",
        lacking=b"sentinels without a login",
    )
    cache_databases: str = _setting(
        "",
        b"cache-databases",
        features.CACHES,
        "an [older way](../operate/caches.md#the-setting-cache-databases) to make databases"
        " caches, as in `1=2gb`; such a cache evicts no key that may belong to a job queue;"
        " prefer `database-sizes`",
        takes=sizes.read_caches,
        lacking=b"cache databases",
    )
    max_returns: int = _setting(
        10,
        b"max-returns",
        features.COUNTED_RETURNS,
        "how many times a job returns to its queue because workers fail to take it; at the"
        " next failure, it is [set aside](../guarantees/jobs.md#jobs-that-are-set-aside)",
        takes=number(1, 1_000_000_000),
        lacking=b"counted returns",
    )
    database_sizes: str = _setting(
        "",
        b"database-sizes",
        features.DATABASE_SIZES,
        "the [sizes and policies](../operate/caches.md) of databases,"
        " as in `0=50gb:noeviction 1=2gb:allkeys`",
        takes=sizes.read,
        lacking=b"database sizes",
    )


CLUSTER_SETTINGS: Final[dict[bytes, ClusterSetting]] = {
    it.metadata["name"]: ClusterSetting(it.name, it.default, **it.metadata)
    for it in fields(ClusterSettings)
}
"""The declarations of all settings, by their names in CONFIG GET."""
