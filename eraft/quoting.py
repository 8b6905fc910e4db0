"""Safe display of keys and other names that users have chosen, and counts with their nouns.

A key can have any bytes, including control characters that a terminal would obey. So messages and
the output of the command line escape such names here.
"""

from typing import Final

_SHOWN_BYTES: Final = 60
"""The length at which `shown` cuts a name."""


def escaped(name: bytes) -> str:
    """Return a name with the escapes that redis-cli reads between double quotes."""
    return "".join(map(_escaped, name.decode(errors="surrogateescape")))


def printable(data: bytes) -> str:
    """Return bytes for reading: as `escaped`, but with quotes and backslashes as they are."""
    text = data.decode(errors="surrogateescape")
    if text.isprintable():
        return text
    return "".join(it if it in '"\\' else _escaped(it) for it in text)


def quoted(name: bytes) -> str:
    """Return a whole name as one would type it into redis-cli."""
    return f'"{escaped(name)}"'


def shown(name: bytes) -> str:
    """Return the beginning of a name, for a message."""
    text = quoted(name[:_SHOWN_BYTES])
    return text + "..." if len(name) > _SHOWN_BYTES else text


def counted(count: int, singular: str, plural: str = "", *, grouped: bool = False) -> str:
    """Return a number with its noun, such as "1 key", or if `grouped` "2,000 keys"."""
    number = f"{count:,}" if grouped else count
    if count == 1:
        return f"{number} {singular}"
    return f"{number} {plural or singular + 's'}"


def _escaped(char: str) -> str:
    if char.isprintable():
        return f"\\{char}" if char in '"\\' else char
    return "".join(f"\\x{byte:02x}" for byte in char.encode(errors="surrogateescape"))
