"""A replicated counter."""

from eraft.objects.replicated import Replicated, read, write


class Counter(Replicated, name="eraft.Counter"):
    """An integer that begins at 0."""

    @write
    def add(self, amount: int = 1) -> int:
        """Add an amount, which may be negative, and return the new value."""
        if type(amount) is not int:
            raise TypeError(f"a counter takes an int, not {amount!r}")
        state = self.state
        value: int = state.get("value", 0) + amount
        state["value"] = value
        return value

    @read
    def get(self) -> int:
        """Return the value."""
        value: int = self.state.get("value", 0)
        return value

    @read
    def wait_for_change(self, seen: int, timeout_s: float | None = None) -> int:
        """Return the value as soon as it differs from `seen`; TimeoutError after `timeout_s`."""
        if self.get() == seen:
            self.wait(timeout_s=timeout_s)
        return self.get()
