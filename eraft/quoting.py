"""Counts and users' names, such as keys, as text that can do nothing to a terminal or a page."""

from typing import Final

_SHOWN_BYTES: Final = 60


def escaped(name: bytes) -> str:
    """Return a name with the escapes that redis-cli reads between double quotes."""
    return "".join(map(_escaped, name.decode(errors="surrogateescape")))


def printable(data: bytes) -> str:
    """Return bytes for reading: as `escaped`, but with quotes and backslashes as they are."""
    text = data.decode(errors="surrogateescape")
    return (
        text if text.isprintable() else "".join(it if it in '"\\' else _escaped(it) for it in text)
    )


def quoted(name: bytes) -> str:
    """Return a whole name as one would type it into redis-cli."""
    return f'"{escaped(name)}"'


def shown(name: bytes) -> str:
    """Return the beginning of a name, for a message."""
    return quoted(name[:_SHOWN_BYTES]) + "..." * (len(name) > _SHOWN_BYTES)


def counted(count: int, singular: str, plural: str = "", *, grouped: bool = False) -> str:
    """Return a number with its noun, such as "1 key", or if `grouped` "2,000 keys"."""
    number = f"{count:,}" if grouped else count
    return f"{number} {singular if count == 1 else plural or singular + 's'}"


def _escaped(char: str) -> str:
    if char.isprintable():
        return f"\\{char}" if char in '"\\' else char
    return "".join(f"\\x{byte:02x}" for byte in char.encode(errors="surrogateescape"))
