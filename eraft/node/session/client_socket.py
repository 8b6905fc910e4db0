"""The socket of a client, as far as the node asks the shell about it.

The node has no sockets, but the verdict on a popped job depends on whether TCP has acknowledged the
reply. So the shell puts a `ClientSocket` into each session, and `node/tickets/` asks it.
"""

from typing import Final, Protocol


class ClientSocket(Protocol):
    """Tells how much output has reached the client's machine. With TLS it counts ciphertext."""

    @property
    def written_bytes(self) -> int:
        """How many bytes the kernel has taken."""

    def count_acknowledged(self) -> int:
        """Return how many of these the client's machine has acknowledged, also after the end."""

    def prompt_acknowledgement(self) -> None:
        """Send the next reply so that it is acknowledged as soon as it is read. This costs more."""

    def reset(self) -> None:
        """End the connection at once, so that no further byte reaches the client."""


class _NoSocket:
    """Stands in for the socket of a client that has none. Its output needs no acknowledgement."""

    written_bytes = 0

    def count_acknowledged(self) -> int:
        return 0

    def prompt_acknowledgement(self) -> None:
        """There is none to wait for."""

    def reset(self) -> None:
        """There is no connection to end."""


NO_SOCKET: Final[ClientSocket] = _NoSocket()
