"""The credentials of commands: user and password, and TLS files."""

from __future__ import annotations

import argparse
import logging
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from eraft.cli.arguments import restated
from eraft.errors import ConfigError
from eraft.metaserver.users import DEFAULT
from eraft.tools.files import password_files, text_files
from eraft.tools.settings import environment
from eraft.tools.settings.node_settings import flag

logger = logging.getLogger("eraft.credentials")

_FLAGS: Final = {
    "user": ("NAME", "log in to the nodes as this user"),
    "password_file": ("FILE", "read the user's password from this file"),
    "tls_ca": ("FILE", "connect with TLS, and verify the nodes with this CA certificate"),
    "tls_cert": (
        "FILE",
        "log in with this certificate from the cluster's CA instead of a password",
    ),
    "tls_key": ("FILE", "the private key for --tls-cert"),
}
TEXT: Final = (
    "Put these flags before the command, or after it if its help lists them. You\n"
    "can also set environment variables, such as ERAFT_USER and ERAFT_TLS_CA."
)


@dataclass(slots=True)
class Credentials:
    """The credentials that a command shows to each node."""

    user: str = ""
    password: bytes = b""
    context: ssl.SSLContext | None = None
    from_file: password_files.Password | None = None
    """The file of the password."""

    def read(self, file: str) -> None:
        """Read the password from a file."""
        self.from_file = password_files.read(file)
        self.password = self.from_file.text

    @property
    def other_password(self) -> bytes:
        """The other password that the same file may stand for, b"" if there is none."""
        known = self.from_file
        if known is None or not known.earlier:
            return b""
        return known.earlier if self.password == known.text else known.text

    def keep(self, password: bytes) -> None:
        """Use this password of the file from now on, as a node has accepted it."""
        self.password, known = password, self.from_file
        if known is not None and password == known.earlier:
            logger.warning(
                "%s: the cluster's password includes this file's byte order mark: clients must"
                " send it too, until ACL SETUSER sets another password",
                known.file,
            )


mine = Credentials()
"""The credentials of this process."""


def add_flags(parser: argparse.ArgumentParser, *, again: bool = False, tls: bool = True) -> None:
    """Add the flags. With `again`, a subcommand's flags override the global ones if given."""
    group = parser.add_argument_group("login flags", TEXT)
    for name, (metavar, text) in _FLAGS.items():
        if name.startswith("tls_") and not tls:
            continue
        default = argparse.SUPPRESS if again else environment.text(name)
        group.add_argument(
            flag(name),
            dest=f"my_{name}",
            type=str if name == "user" else text_files.path,
            default=default,
            metavar=metavar,
            help=text,
        )


def word_after_flags(words: Sequence[str]) -> str:
    """Return the first word of a command line after these flags and their values, "" if none."""
    while words and words[0].partition("=")[0] in map(flag, _FLAGS):
        words = words[1 if "=" in words[0] else 2 :]
    return words[0] if words else ""


def take(args: argparse.Namespace) -> None:
    """Set this process's credentials from the flags; ConfigError names an invalid one."""
    user, file = args.my_user, args.my_password_file
    if user and not file:
        raise ConfigError("--user needs --password-file")
    mine.user = user or (DEFAULT if file else "")
    mine.password, mine.from_file = b"", None
    if file:
        mine.read(file)
    if args.my_tls_cert and not args.my_tls_ca:
        raise ConfigError("--tls-cert needs --tls-ca")
    mine.context = context(args.my_tls_ca, args.my_tls_cert, args.my_tls_key)


def context(ca_file: str, cert: str, key: str) -> ssl.SSLContext | None:
    """Return the TLS context for these files, None without a CA."""
    if not ca_file:
        return None
    given = [file for file in (ca_file, cert, key) if file]
    marked = ""
    for file in given:
        with restated(OSError, ConfigError, file):
            data = Path(file).read_bytes()
        if text_files.as_utf8(data) != data:
            marked = f"; save {file} as plain text, without a byte order mark"
    try:
        made = ssl.create_default_context(cafile=ca_file)
        if cert:
            made.load_cert_chain(cert, key or None)
    except OSError as error:
        no_key = "; give --tls-key too" if cert and not key else ""
        why = f"{getattr(error, 'reason', '') or error}{marked}{no_key}"
        raise ConfigError(f"cannot load the TLS files {', '.join(given)}: {why}") from error
    return made
