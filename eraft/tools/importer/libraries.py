"""The function libraries that the cluster has before an import, which the import must keep."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field

from eraft._impl import inline_commands


@dataclass(slots=True)
class OwnLibraries:
    """The cluster's own libraries. Only --replace lets one of the source take the place of one."""

    codes: dict[bytes, bytes] = field(default_factory=dict)
    """The code of each library, by its name."""
    may_replace: bool = False

    def yield_to(self, code: bytes) -> bool:
        """Return whether a library of the source may be loaded. If so, its name is the source's."""
        name = _name_of(code)
        if self.codes.get(name, code) != code and not self.may_replace:
            return False
        self.codes.pop(name, None)
        return True

    def keep_only(self, names: Collection[bytes]) -> None:
        """Forget the other libraries, which an earlier process of this import has loaded."""
        self.codes = {name: it for name, it in self.codes.items() if name in names}


def _name_of(code: bytes) -> bytes:
    """Return the name in a library's first line, which is `#!lua name=NAME`."""
    words = inline_commands.split(code.partition(b"\n")[0]) or []
    options = (it.partition(b"=") for it in words)
    return next((value for name, _, value in options if name.lower() == b"name"), b"")
