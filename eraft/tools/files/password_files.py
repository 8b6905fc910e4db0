"""Password files, and the check that other users cannot read them."""

from __future__ import annotations

import grp
import os
import pwd
import shlex
import stat
from pathlib import Path
from typing import Final, NamedTuple

from eraft.errors import ConfigError
from eraft.tools.files import text_files

_QUOTES: Final = ('""', "''", "“”", "„“", "‘’", "``")


class Password(NamedTuple):
    """The first line of a file."""

    file: str
    text: bytes = b""

    @property
    def remark(self) -> str:
        """A hint that the password may not be the intended one, "" if nothing is suspicious."""
        text = self.text.decode()
        if text != text.strip():
            what = "a space at the beginning or end"
        elif len(text) > 1 and text[0] + text[-1] in _QUOTES:
            what = "quotes"
        else:
            return ""
        return f"{self.file}: the password has {what}, which clients have to send too"


def read(file: str) -> Password:
    """Return the password in a file; ConfigError if there is none, or if others can read it."""
    try:
        exposed = _is_exposed(file)
        data = Path(file).read_bytes()
    except PermissionError as error:
        raise ConfigError(f"{file}: the user {_me()} may not read this file") from error
    except OSError as error:
        raise ConfigError(f"{file}: {error.strerror}") from error
    if exposed:
        stays_mine = os.geteuid() in (0, os.stat(file).st_uid)
        own = "" if stays_mine else shlex.join(["chown", _me(), file]) + "; "
        raise ConfigError(
            f"{file}: others can read this password; run: {own}chmod 600 {shlex.quote(file)}"
        )
    text = text_files.decoded(data, file).partition("\n")[0].removesuffix("\r")
    if not text:
        raise ConfigError(f"{file}: its first line must be the password, but is empty")
    return Password(file, text.encode())


def _is_exposed(file: str) -> bool:
    """Whether other users of this machine can read a file."""
    status = os.stat(file)
    if not _others_have(stat.S_IROTH, status) or _is_mounted_secret(file, status):
        return False
    parents = Path(os.path.realpath(file)).parents
    return all(_others_have(stat.S_IXOTH, os.stat(parent)) for parent in parents)


def _others_have(permission: int, status: os.stat_result) -> bool:
    """Whether anyone but root, the owner and this user has a permission.

    `permission` is the bit for others. The same bit for the group counts if the group has further
    members. It does not count on a file of root, where it is taken as deliberate.
    """
    if status.st_mode & permission:
        return True
    # The group's bit is three places above that of the others.
    if not status.st_mode & permission << 3 or status.st_uid == 0:
        return False
    insiders = {"root", _name(status.st_uid), _me()}
    return not insiders.issuperset(_members(status.st_gid))


def _is_mounted_secret(file: str, status: os.stat_result) -> bool:
    """Whether a file is on a read-only mount, as a secret is in a container with one user."""
    read_only = os.statvfs(file).f_flag & os.ST_RDONLY
    return bool(read_only) and status.st_dev != os.stat("/").st_dev


def _members(gid: int) -> list[str]:
    try:
        listed = grp.getgrgid(gid).gr_mem
    except KeyError:
        listed = []
    return listed + [user.pw_name for user in pwd.getpwall() if user.pw_gid == gid]


def _me() -> str:
    return _name(os.geteuid())


def _name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
