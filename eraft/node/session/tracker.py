"""The state of a connection after CLIENT TRACKING ON."""

from dataclasses import dataclass, field


@dataclass(slots=True)
class Tracker:
    """Which keys a client caches, and where it learns of their changes."""

    redirect: int = 0
    """The id of the connection that gets its messages, 0 for its own."""
    prefixes: tuple[bytes, ...] = ()
    """The prefixes of BCAST, which has at least one. The client's reads are not tracked then."""
    opts_in: bool = False
    """OPTIN: reads are tracked only after CLIENT CACHING."""
    opts_out: bool = False
    """OPTOUT: reads are tracked except after CLIENT CACHING."""
    origin: int = 0
    """With NOLOOP, the random number that marks its writes in the log."""
    has_opted: bool = False
    """Whether CLIENT CACHING applies to its next command or transaction."""
    is_broken: bool = False
    """Whether a message has found the connection of `redirect` gone."""
    reading: list[bytes] = field(default_factory=list)
    """The keys that its present command reads. They enter the tracking table when the command's
    reply gets its place in the reply queue."""
    has_read: bool = False
    """Whether `reading` had any keys when the last reply got its place."""

    @property
    def caches_next(self) -> bool:
        """Whether the keys that its next command reads have to be remembered."""
        if self.opts_in:
            return self.has_opted
        return not (self.prefixes or self.has_opted)

    @property
    def needs_dispatch(self) -> bool:
        """Whether its next command may not take the fast path."""
        return self.caches_next or self.has_opted or bool(self.origin)
