"""The GEO commands. A *place* is a member of a sorted set whose score encodes a point.

`types/geohashes.py` has the geometry. All searches share `_Search`, which reads their arguments,
scans the score ranges that cover the area, and returns or stores the places within it.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple, Self

from eraft import features, limits
from eraft._impl import resp
from eraft.shardkv.command_table.arguments import all_elements
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.commands.sorted_sets import add_members, store, to_score
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, to_int
from eraft.shardkv.types.collection import count_steps, for_reply, gather, in_order, paced
from eraft.shardkv.types.geohashes import MAX_LATITUDE, MAX_LONGITUDE, Area, Point
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.sorted_sets import SortedSet

_UNITS_M: Final = {b"m": 1.0, b"km": 1000.0, b"ft": 0.3048, b"mi": 1609.34}
_DETAILS: Final = (b"WITHDIST", b"WITHHASH", b"WITHCOORD")
"""In the order of the reply."""
_STORES: Final = (b"STORE", b"STOREDIST")
_DISTANCE_WORK_BYTES: Final = 8 * limits.ELEMENT_WORK_BYTES
_NOWHERE: Final = Area(Point(0, 0), 0, 0, is_box=False)
_UNIT: Final = "<M|KM|FT|MI>"
_COORDINATES: Final = "Coordinates are printed like scores, as in Redis 8, not with 17 decimals."

geo = CollectionCommands("geo", "geo")
_FACTS: Final = {"protocol": features.REDIS_7_4}


def _to_point(longitude: bytes, latitude: bytes) -> Point:
    point = Point(to_score(longitude), to_score(latitude))
    if abs(point.longitude) > MAX_LONGITUDE or abs(point.latitude) > MAX_LATITUDE:
        raise CommandError(error(b"invalid longitude,latitude pair %f,%f" % point))
    return point


def _to_unit_m(text: bytes) -> float:
    if text.lower() not in _UNITS_M:
        raise CommandError(error(b"unsupported unit provided. please use M, KM, FT, MI"))
    return _UNITS_M[text.lower()]


def _point_of(found: SortedSet, member: bytes) -> Point | None:
    score = found.score(member)
    return None if score is None else Point.of(score)


@geo.write(
    "GEOADD key [NX|XX] [CH] longitude:float latitude:float member [longitude latitude member ...]",
    "3.2.0",
    "Adds places, or moves them",
    flags="denyoom",
    raw=True,
    **_FACTS,
)
def geoadd(data: Data, key: bytes, args: list[bytes]) -> Reply:
    options = set()
    start = 2
    while start < len(args) and (word := args[start].upper()) in (b"NX", b"XX", b"CH"):
        options.add(word)
        start += 1
    if start == len(args) or (len(args) - start) % 3 or options >= {b"NX", b"XX"}:
        return SYNTAX_ERROR
    places = [
        (args[at + 2], float(_to_point(args[at], args[at + 1]).score()))
        for at in paced(data, range(start, len(args), 3))
    ]
    return add_members(data, key, places, options)


@geo.read(
    "GEOPOS key [member [member ...]]",
    "3.2.0",
    "Returns the longitude and latitude of places",
    differs=_COORDINATES,
    **_FACTS,
)
def geopos(view: View, key: bytes, members: list[bytes]) -> resp.Reply:
    points = map(partial(_point_of, SortedSet.open(view, key)), paced(view, members))
    return [resp.NO_ARRAY if it is None else list(it) for it in points]


@geo.read("GEOHASH key [member [member ...]]", "3.2.0", "Returns the geohashes of places", **_FACTS)
def geohash(view: View, key: bytes, members: list[bytes]) -> Reply:
    points = map(partial(_point_of, SortedSet.open(view, key)), paced(view, members))
    return [None if it is None else it.text() for it in points]


@geo.read(
    "GEODIST key member1 member2 [M|KM|FT|MI]",
    "3.2.0",
    "Returns the distance between two places",
    raw=True,
    **_FACTS,
)
def geodist(view: View, key: bytes, args: list[bytes]) -> Reply:
    if len(args) > 5:
        return SYNTAX_ERROR
    unit_m = _to_unit_m(args[4]) if args[4:] else 1.0
    first, second = map(partial(_point_of, SortedSet.open(view, key)), args[2:4])
    return (
        None if first is None or second is None else b"%.4f" % (first.distance_m(second) / unit_m)
    )


# Searches


class _Place(NamedTuple):
    """A member in the area of a search."""

    distance: float
    number: int
    """Counts the places in the order in which they are found. It breaks ties in a sort."""
    member: bytes
    score: float


@dataclass(slots=True)
class _Search:
    """The arguments of a search, in one of the syntaxes of GEORADIUS and GEOSEARCH."""

    found: SortedSet
    area: Area = _NOWHERE
    unit_m: float = 1.0
    origin: bytes = b""
    shape: bytes = b""
    """The words of the options that gave the center and the size, as FROMMEMBER and BYBOX."""
    details: frozenset[bytes] = frozenset()
    order: bytes = b""
    max_count: int | None = None
    takes_any: bool = False
    """ANY: the search ends at `max_count` places, even if those are not the nearest."""
    stores: bytes = b""
    """STORE or STOREDIST."""

    @classmethod
    def of_radius(cls, view: View, key: bytes, args: list[bytes], *, may_store: bool) -> Self:
        """Read GEORADIUS or GEORADIUSBYMEMBER."""
        search = cls(SortedSet.open(view, key))
        start = _options_at(args)
        search._read_origin(b"FROMMEMBER" if start == 5 else b"FROMLONLAT", args[2:])
        # The options begin at 6 for GEORADIUS, and at 5 for GEORADIUSBYMEMBER. The latter does not
        # check its radius if the key is missing.
        if start == 6 or search.found:
            search._read_shape(b"BYRADIUS", args[start - 2 :])
        search._read_options(args[start:], dict.fromkeys(_STORES, 1) if may_store else {})
        search._check_details(b"STORE option in GEORADIUS")
        return search

    @classmethod
    def of_shape(cls, view: View, key: bytes, args: list[bytes], *, stores: bool) -> Self:
        """Read GEOSEARCH or GEOSEARCHSTORE."""
        search = cls(SortedSet.open(view, key), stores=b"STORE" if stores else b"")
        options = {b"FROMMEMBER": 1, b"FROMLONLAT": 2, b"BYRADIUS": 2, b"BYBOX": 3}
        if stores:
            options[b"STOREDIST"] = 0
        search._read_options(args[3:] if stores else args[2:], options)
        search._check_details(b"GEOSEARCHSTORE")
        if not (search.origin and search.shape):
            choice = b"BYRADIUS and BYBOX" if search.origin else b"FROMMEMBER or FROMLONLAT"
            raise CommandError(
                error(b"exactly one of %b can be specified for %b" % (choice, args[0]))
            )
        return search

    def _read_options(self, args: list[bytes], own: dict[bytes, int]) -> None:
        """Read options. `own` has those of only this syntax, each with its number of values."""
        widths = dict.fromkeys((*_DETAILS, b"ANY", b"ASC", b"DESC"), 0) | {b"COUNT": 1} | own
        rest = paced(self.found.view, args)
        for word in map(bytes.upper, rest):
            values = list(islice(rest, widths.get(word, 0)))
            if len(values) != widths.get(word):
                raise CommandError(SYNTAX_ERROR)
            self._read_option(word, values)

    def _read_option(self, word: bytes, values: list[bytes]) -> None:
        if word.startswith(b"FROM"):
            self._read_origin(word, values)
        elif word.startswith(b"BY"):
            self._read_shape(word, values)
        elif word in _DETAILS:
            self.details |= {word}
        elif word in _STORES:
            self.stores = word
        elif word == b"ANY":
            self.takes_any = True
        elif word == b"COUNT":
            self.max_count = to_int(values[0])
            if self.max_count <= 0:
                raise CommandError(error(b"COUNT must be > 0"))
        else:
            self.order = word

    def _read_origin(self, word: bytes, values: list[bytes]) -> None:
        if self.origin not in (b"", word):
            raise CommandError(SYNTAX_ERROR)
        self.origin = word
        center = (
            _to_point(*values[:2]) if word == b"FROMLONLAT" else _point_of(self.found, values[0])
        )
        if center is not None:
            self.area = replace(self.area, center=center)
        elif self.found:
            raise CommandError(error(b"could not decode requested zset member"))

    def _read_shape(self, word: bytes, values: list[bytes]) -> None:
        if self.shape not in (b"", word):
            raise CommandError(SYNTAX_ERROR)
        self.shape = word
        is_box = word == b"BYBOX"
        names = (b"width", b"height") if is_box else (b"radius",)
        sizes = [
            to_score(text, error(b"need numeric " + it))
            for it, text in zip(names, values, strict=False)
        ]
        if min(sizes) < 0:
            raise CommandError(error(b" or ".join(names[::-1]) + b" cannot be negative"))
        self.unit_m = _to_unit_m(values[len(names)])
        # The edges of a box are half of its width and height away from the center.
        east_m, north_m = (size * self.unit_m / len(names) for size in (sizes[0], sizes[-1]))
        self.area = Area(self.area.center, east_m, north_m, is_box)

    def _check_details(self, storing: bytes) -> None:
        if self.stores and self.details:
            problem = b" is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            raise CommandError(error(storing + problem))

    def places(self) -> list[_Place]:
        """Return the places that are asked for, in their order."""
        if self.takes_any and self.max_count is None:
            raise CommandError(error(b"the ANY argument requires COUNT argument"))
        places = islice(self._in_area(), self.max_count if self.takes_any else None)
        if self.order == b"DESC":  # equally distant ones stay in their order
            negated = (it._replace(number=-it.number) for it in places)
            return list(islice(in_order(self.found.view, negated, reverse=True), self.max_count))
        # COUNT without ANY asks for the nearest places, so it sorts too.
        if self.order or (self.max_count and not self.takes_any):
            return list(islice(in_order(self.found.view, places), self.max_count))
        return list(places)

    def _in_area(self) -> Iterator[_Place]:
        found = self.found
        view = self.found.view
        number = 0
        for first, end in self.area.ranges() if found else ():
            rank = found.rank_of(first)
            for member, score in found.members(rank, found.rank_of(end) - rank):
                view.work(_DISTANCE_WORK_BYTES)
                count_steps(view, 2 * limits.LOOKUP_STEPS)
                distance_m = self.area.distance_m(Point.of(score))
                if distance_m is not None:
                    gather(view, len(member))
                    number += 1
                    yield _Place(distance_m / self.unit_m, number, member, score)

    def reply(self) -> Reply:
        """Return the places with their details."""
        return for_reply(
            self.found.view, map(self._describe, paced(self.found.view, self.places()))
        )

    def _describe(self, place: _Place) -> Reply:
        if not self.details:
            return place.member
        details: list[Reply] = [
            b"%.4f" % place.distance,
            int(place.score),
            [*Point.of(place.score)],
        ]
        chosen = (it for word, it in zip(_DETAILS, details, strict=True) if word in self.details)
        return [place.member, *chosen]

    def store(self, data: Data, destination: bytes, event: bytes) -> int:
        """Replace a key by the places; return their number."""
        by_distance = self.stores == b"STOREDIST"
        members = [(it.member, it.distance if by_distance else it.score) for it in self.places()]
        return store(data, destination, members, event)


def _options_at(args: list[bytes]) -> int:
    """Return the index at which the options of GEORADIUS or GEORADIUSBYMEMBER begin."""
    return 5 if args[0].upper().startswith(b"GEORADIUSBYMEMBER") else 6


def _radius_keys(args: list[bytes]) -> list[bytes]:
    """Return the key and, if there is any, the last destination."""
    keys = args[1:2]
    rest = iter(args[_options_at(args) :])
    for word in map(bytes.upper, rest):
        if word in (*_STORES, b"COUNT") and (value := next(rest, None)) is not None:
            # The value of COUNT is only skipped, so that it is not taken for an option.
            keys[1:] = keys[1:] if word == b"COUNT" else [value]
    return keys


def _radius(data: Data, keys: list[bytes], args: list[bytes]) -> Reply:
    search = _Search.of_radius(data, keys[0], args, may_store=True)
    return search.store(data, keys[1], b"georadiusstore") if search.stores else search.reply()


def _radius_ro(view: View, key: bytes, args: list[bytes]) -> Reply:
    return _Search.of_radius(view, key, args, may_store=False).reply()


_ORDER: Final = "[COUNT count:int [ANY]] [ASC|DESC]"
_WITH: Final = "[WITHCOORD] [WITHDIST] [WITHHASH]"
_SEARCHES: Final[dict[str, Any]] = {"elements": all_elements, "differs": _COORDINATES, **_FACTS}

for _name, _center, _what in (
    ("GEORADIUS", "longitude:float latitude:float", "a point"),
    ("GEORADIUSBYMEMBER", "member", "a place"),
):
    _line = f"key {_center} radius:float {_UNIT} {_WITH} {_ORDER}"
    geo.write(
        f"{_name} {_line} [STORE destination] [STOREDIST destination]",
        "3.2.0",
        f"Returns the places around {_what}, or stores them",
        flags="denyoom",
        use="RO access, OW update",
        keys=_radius_keys,
        **_SEARCHES,
    )(_radius)
    geo.read(
        f"{_name}_RO {_line}", "3.2.10", f"Returns the places around {_what}", raw=True, **_SEARCHES
    )(_radius_ro)


_AREA: Final = (
    "<FROMMEMBER member|FROMLONLAT longitude:float latitude:float>"
    f" <BYRADIUS radius:float {_UNIT}|BYBOX width:float height:float {_UNIT}>"
    " [ASC|DESC] [COUNT count:int [ANY]]"
)


@geo.read(
    f"GEOSEARCH key {_AREA} {_WITH}",
    "6.2.0",
    "Returns the places in a circle or a box",
    raw=True,
    arity=-7,
    **_SEARCHES,
)
def geosearch(view: View, key: bytes, args: list[bytes]) -> Reply:
    return _Search.of_shape(view, key, args, stores=False).reply()


@geo.write(
    f"GEOSEARCHSTORE destination source {_AREA} [STOREDIST]",
    "6.2.0",
    "Stores the places in a circle or a box",
    flags="denyoom",
    use="OW update, RO access",
    keys=lambda args: args[1:3],
    arity=-8,
    differs="The last digits of a stored distance can differ from those in Redis.",
    **_FACTS,
)
def geosearchstore(data: Data, keys: list[bytes], args: list[bytes]) -> Reply:
    search = _Search.of_shape(data, keys[1], args, stores=True)
    return search.store(data, keys[0], b"geosearchstore")
