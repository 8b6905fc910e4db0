"""Reader of a redis.conf, and of the files that it includes.

A *directive* is one setting: a line of the file, or the same as a flag. Mistakes go to a `Report`,
so that the user sees all of them at once.
"""

from __future__ import annotations

import codecs
import glob
import os
from collections.abc import Iterable, Iterator
from typing import Final

from eraft import limits
from eraft._impl import inline_commands
from eraft.tools.dev.directives import COMMAND_LINE, Directive, Report, directive_of

STDIN: Final = "-"
_FILE_BYTES: Final = 16 * limits.MIB
"""A larger file is refused as not being text."""
_NESTED_FILES: Final = 32
"""The greatest depth of `include`."""
_BINARY: Final = ("requirepass", "user", "masterauth", "primaryauth")
"""The directives whose values may contain a null character, as a password may."""
_UNBALANCED: Final = (
    'unbalanced quotes, or no space after a closing quote: escape quotes as in "it\'s \\"so\\""'
)


def read(path: str | None, flags: Iterable[Directive], report: Report) -> list[Directive]:
    """Return the directives of a file and then the flags, with `include` resolved."""
    reader = _Reader(report)
    if path is not None:
        reader.read(path, COMMAND_LINE, ())
    reader.take(flags, ())
    return reader.directives


def lines_of(path: str, where: str, report: Report) -> Iterator[tuple[str, bytes]]:
    """Yield the position and the text of each line that is not a comment.

    `where` is the position of the directive that names the file, for errors.
    """
    name = "standard input" if path == STDIN else path
    try:
        with open(0 if path == STDIN else path, "rb", closefd=path != STDIN) as file:
            data = file.read(_FILE_BYTES + 1)
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", error)
        report.refuse_at(where, f"{name}: {why}: name a file that this user can read")
        return
    if len(data) > _FILE_BYTES:
        report.refuse_at(where, f"{name} is too large for a text file of settings")
        return
    # As in Redis, a password or a path is bytes in any encoding, so the text is not decoded.
    text = data.removeprefix(codecs.BOM_UTF8)
    if b"\0" in text:
        report.refuse_at(where, f"{name} has null characters, as UTF-16 has: save it as UTF-8")
        return
    for number, line in enumerate(map(bytes.strip, text.splitlines()), 1):
        if line and not line.startswith(b"#"):
            yield f"{name}:{number}", line


class _Reader:
    """Collects directives. `parents` are the files that are being read, the outermost first."""

    def __init__(self, report: Report) -> None:
        self.directives: list[Directive] = []
        self._report = report
        self._directory = ""
        """The last `dir`, which is Redis's working directory from its line on."""

    def read(self, path: str, where: str, parents: tuple[str, ...]) -> None:
        real = os.path.realpath(path)
        if real in parents or len(parents) == _NESTED_FILES:
            self._report.refuse_at(where, f"include: {path} includes itself: remove this line")
        else:
            self.take(self._parse(path, where), (*parents, real))

    def take(self, directives: Iterable[Directive], parents: tuple[str, ...]) -> None:
        for it in directives:
            if any(b"\0" in value for value in it.values) and it.name not in _BINARY:
                self._report.refuse(it, "remove the null character")
            elif it.name == "include":
                self._include(it, parents)
            else:
                self.directives.append(it)
                if it.name == "dir" and it.values:
                    self._directory = it.text

    def _parse(self, path: str, where: str) -> Iterator[Directive]:
        for position, line in lines_of(path, where, self._report):
            if words := inline_commands.split(line):
                yield directive_of(words, position)
            else:
                self._report.refuse_at(position, _UNBALANCED)

    def _include(self, directive: Directive, parents: tuple[str, ...]) -> None:
        if len(directive.values) != 1:
            self._report.refuse(directive, "takes one path: put it in quotes if it has spaces")
            return
        # Redis looks only in its working directory. Users expect a file beside the including one.
        places = [self._directory, *map(os.path.dirname, parents[-1:])]
        found = (glob.glob(os.path.join(glob.escape(it), directive.text)) for it in places)
        paths = sorted(next(filter(None, found), []))
        # A missing file is an error, which `read` reports. A pattern may match nothing.
        if not paths and glob.escape(directive.text) == directive.text:
            paths = [os.path.join(self._directory or ".", directive.text)]
        elif not paths:
            self._report.remark("include", f"no file matches {directive.text}")
        for path in paths:
            self.read(path, directive.where, parents)
