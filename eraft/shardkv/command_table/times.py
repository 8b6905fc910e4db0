"""The arguments that say when a key expires, such as the seconds of EXPIRE or of SET's EX.

`grammar.py` reads them into a `Time`. A relative time becomes an expiry time only when the command
is executed, by the log's clock: the highest timestamp of the applied entries.
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from eraft.shardkv.errors import INT64_MAX, INT64_MIN, CommandError, error, to_int


class Unit(NamedTuple):
    """The unit in which a command gives the time when a key expires."""

    scale: int
    """Milliseconds in the unit."""
    relative: bool


UNITS: Final[Mapping[str, Unit]] = {
    "seconds": Unit(1000, relative=True),
    "milliseconds": Unit(1, relative=True),
    "unix-time-seconds": Unit(1000, relative=False),
    "unix-time-milliseconds": Unit(1, relative=False),
}
"""The units, by the name that a time argument has in the syntax of a command."""


class Time(NamedTuple):
    """When a key expires, as a client said it."""

    amount_ms: int
    relative: bool
    command: bytes
    """In lower case, for the error."""

    @staticmethod
    def reader(unit: Unit, command: bytes, kind: str) -> Callable[[bytes], "Time | LateTime"]:
        """Return the function that reads a time argument.

        `kind` is the suffix of the argument in the syntax line. Without one, the time has to be
        positive. `any` also allows 0 and negative times. `late` defers all checks: see `LateTime`.
        """

        def read(text: bytes) -> Time:
            amount = to_int(text)
            time = Time(amount * unit.scale, unit.relative, command)
            if (amount <= 0 and kind != "any") or not time.amount_ms >= INT64_MIN:
                raise time.invalid()
            time.expiry_ms(0)  # raises if it overflows even without the clock
            return time

        return (lambda text: LateTime(text, read)) if kind == "late" else read

    def expiry_ms(self, clock_ms: int) -> int:
        """Return the Unix time at which the key expires.

        Raises:
            CommandError: it is beyond 64 bits.
        """
        expiry_ms = self.amount_ms + (clock_ms if self.relative else 0)
        if max(expiry_ms, self.amount_ms) > INT64_MAX:
            raise self.invalid()
        return expiry_ms

    def invalid(self) -> CommandError:
        """Return the error for a time that the command cannot take."""
        return CommandError(error(b"invalid expire time in '%b' command" % self.command))


class LateTime(NamedTuple):
    """A time whose text is checked only when it is used. GETEX ignores it for a missing key."""

    text: bytes
    read: Callable[[bytes], Time]

    def expiry_ms(self, clock_ms: int) -> int:
        """Return the expiry time; raises as `Time.expiry_ms` does, and if the text is invalid."""
        return self.read(self.text).expiry_ms(clock_ms)
