"""The check of the delays and leases that callers pass."""

from math import inf


def check_duration(name: str, duration_s: object) -> None:
    """Raise TypeError or ValueError unless an argument is a number of seconds."""
    if not isinstance(duration_s, int | float):
        raise TypeError(f"`{name}` must be a number of seconds, not {duration_s!r}")
    if not 0 <= duration_s < inf:
        raise ValueError(f"`{name}` must be finite and not negative, not {duration_s!r}")
