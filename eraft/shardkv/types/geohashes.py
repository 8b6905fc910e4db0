"""Points on the earth as scores of a sorted set, and the ranges of scores that cover an area.

This is the geometry behind `commands/geo.py`. As in Redis, longitude and latitude are each cut into
2**26 steps. The score interleaves the bits of both, beginning with the longitude. So a *cell* of a
coarser grid is a range of scores.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from eraft.shardkv.types.trigonometry import asin, cos, sin

MAX_LONGITUDE: Final = 180.0
MAX_LATITUDE: Final = 85.05112878
"""The edge of a square map in Mercator's projection."""

_BITS: Final = 26
_EARTH_RADIUS_M: Final = 6372797.560856
_HALF_EQUATOR_M: Final = 20037726.37
_RADIANS: Final = math.pi / 180
_ALPHABET: Final = b"0123456789bcdefghjkmnpqrstuvwxyz"
_NEIGHBOURS: Final = ((0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1))
"""A cell and its neighbours, as steps to the east and to the north. The order is that of Redis,
because an unsorted reply shows it."""


class Point(NamedTuple):
    """A position on the earth, in degrees."""

    longitude: float
    latitude: float

    @classmethod
    def of(cls, score: float) -> "Point":
        """Return the middle of a score's cell. ZADD can give a member any score."""
        # A score that does not fit 64 bits counts as 0, and a negative one wraps around.
        digits = f"{int(score) % 2**64 if -(2**63) <= score < 2**64 else 0:064b}"
        return cls(
            _middle(int(digits[::2], 2), MAX_LONGITUDE), _middle(int(digits[1::2], 2), MAX_LATITUDE)
        )

    def score(self, max_latitude: float = MAX_LATITUDE) -> int:
        """Return the score of the cell that contains this point."""
        column = _step(self.longitude, MAX_LONGITUDE, _BITS)
        return _interleave(column, _step(self.latitude, max_latitude, _BITS))

    def text(self) -> bytes:
        """Return the standard geohash, whose latitudes reach the poles."""
        score = self.score(90.0)
        # Ten characters of 5 bits each take 50 of the 52 bits. As in Redis, the eleventh is 0.
        return bytes(_ALPHABET[score >> shift & 31] for shift in range(47, 0, -5)) + b"0"

    def distance_m(self, other: "Point") -> float:
        """Return the distance on a sphere, by the formula of haversines."""
        across = sin((other.longitude * _RADIANS - self.longitude * _RADIANS) / 2)
        first = self.latitude * _RADIANS
        second = other.latitude * _RADIANS
        if not across:
            return _EARTH_RADIUS_M * abs(second - first)
        along = sin((second - first) / 2)
        haversine = along * along + cos(first) * cos(second) * across * across
        return 2 * _EARTH_RADIUS_M * asin(math.sqrt(min(haversine, 1.0)))


@dataclass(frozen=True, slots=True)
class Area:
    """A circle or a box around a point."""

    center: Point
    east_m: float
    north_m: float
    """Both are distances from the center to the edge. For a circle, they are its radius."""
    is_box: bool

    def distance_m(self, point: Point) -> float | None:
        """Return the distance of a point from the center, None if it lies outside."""
        center = self.center
        beside = Point(center.longitude, point.latitude)
        # First a cheap test of the latitude alone. For a circle it has a margin, so that rounding
        # cannot exclude a point which the exact test below accepts.
        if center.distance_m(beside) > self.north_m * (1 if self.is_box else 1.001):
            return None
        if self.is_box and point.distance_m(beside) > self.east_m:
            return None
        distance_m = center.distance_m(point)
        return distance_m if self.is_box or distance_m <= self.east_m else None

    def ranges(self) -> Iterator[tuple[int, int]]:
        """Yield the score ranges of up to nine cells that cover the area, each without its end."""
        bits = self._bits()
        seen = set()
        # If the center's cell and its neighbours do not cover the area, use cells of twice the
        # size.
        if bits > 1 and not all(self._reaches(bits, 2)):
            bits -= 1
        west, east, south, north = self._reaches(bits, 1) if bits > 1 else [False] * 4
        column = _step(self.center.longitude, MAX_LONGITUDE, bits)
        row = _step(self.center.latitude, MAX_LATITUDE, bits)
        for right, up in _NEIGHBOURS:
            # Skip the neighbours on a side where the center's cell already passes the area's edge.
            is_covered_across = (right == 1 and east) or (right == -1 and west)
            is_covered_along = (up == 1 and north) or (up == -1 and south)
            if not (is_covered_across or is_covered_along):
                # A step to a neighbour wraps around the map. The center's own column and row must
                # not wrap: on the map's east or north edge they are 2**bits, as in stored scores.
                steps = ((column, right), (row, up))
                cell = _interleave(*((at + by) % 2**bits if by else at for at, by in steps))
                if cell not in seen:
                    seen.add(cell)
                    yield cell << 2 * (_BITS - bits), cell + 1 << 2 * (_BITS - bits)

    def _bits(self) -> int:
        """Return the bits per coordinate of a grid whose cells are about as large as the area."""
        radius_m = self.east_m
        latitude = abs(self.center.latitude)
        bits = -1
        if self.is_box:
            radius_m = math.sqrt(self.east_m * self.east_m + self.north_m * self.north_m)
        if not radius_m:
            return _BITS
        while radius_m < _HALF_EQUATOR_M and bits < 2 * _BITS:
            radius_m = 2 * radius_m
            bits = bits + 1
        # Cells get narrower towards the poles.
        if latitude > 66:
            bits -= 1
        if latitude > 80:
            bits -= 1
        return min(max(bits, 1), _BITS)

    def _reaches(self, bits: int, cells: int) -> list[bool]:
        """Return for each edge of the area whether `cells` cells reach beyond it.

        The edges are west, east, south and north. If `cells` is 1, only the center's cell counts.
        If it is 2, the neighbour on that side counts too.
        """
        longitude, latitude = self.center
        north = self.north_m / _EARTH_RADIUS_M / _RADIANS
        narrowest = cos((abs(latitude) + north) * _RADIANS)
        east = self.east_m / _EARTH_RADIUS_M / narrowest / _RADIANS
        found: list[bool] = []
        for middle, reach, end in (longitude, east, MAX_LONGITUDE), (latitude, north, MAX_LATITUDE):
            step = _step(middle, end, bits)
            # A neighbour beyond the end of the map wraps around to the opposite end, so the result
            # for that edge is False. The center's own cell must not wrap: its number is 2**bits if
            # the center lies exactly on the map's east or north edge.
            first, last = (
                step + it if cells == 1 else (step + it) % 2**bits for it in (1 - cells, cells - 1)
            )
            found += (
                _edge(first, end, bits) < middle - reach,
                _edge(last + 1, end, bits) > middle + reach,
            )
        return found


def _step(degrees: float, end: float, bits: int) -> int:
    """Return the number of the cell for a coordinate, whose range is from `-end` to `end`."""
    return int((degrees + end) / (2 * end) * (1 << bits))


def _edge(step: int, end: float, bits: int) -> float:
    """Return the coordinate at which the cell with this number begins."""
    return step / (1 << bits) * (2 * end) - end


def _middle(step: int, end: float) -> float:
    return min((_edge(step, end, _BITS) + _edge(step + 1, end, _BITS)) / 2, end)


def _interleave(column: int, row: int) -> int:
    """Interleave the bits of two numbers. Reading binary digits in base 4 spreads them apart."""
    return int(f"{column:b}", 4) << 1 | int(f"{row:b}", 4)
