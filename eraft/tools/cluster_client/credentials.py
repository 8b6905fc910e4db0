"""The credentials with which the tools log in: user, password and TLS files.

The command line fills in `mine`, which every `admin.Connection` uses by default. A tool that runs
for long, such as the archiver, calls `renew` to pick up rotated files.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from eraft.errors import ConfigError
from eraft.net.tls import TOOL_ALPN
from eraft.tools.failures import restated
from eraft.tools.files import password_files, text_files


@dataclass(slots=True)
class Credentials:
    """The credentials that a command shows to each node."""

    user: str = ""
    password: bytes = b""
    context: ssl.SSLContext | None = None
    from_file: password_files.Password | None = None
    """The file of the password."""
    tls_files: tuple[str, str, str] = ("", "", "")
    """The CA, the certificate and its key."""
    _tls_contents: dict[str, bytes] = field(default_factory=dict)
    _password_contents: dict[str, bytes] = field(default_factory=dict)
    """By path: the contents of the files at the last `renew`, by which it notices a change."""

    def read_tls(self, ca_file: str, cert: str, key: str) -> None:
        """Load the TLS files."""
        self.context = context(ca_file, cert, key)
        self.tls_files = (ca_file, cert, key)

    def renew(self, check_dates: Callable[[Path, Path], None]) -> None:
        """Reload the files that have changed. After a ConfigError, their old contents stay in use.

        `check_dates` is that of `net.tls.tls_files`, which is too slow to import for each command.
        """
        password_file = self.from_file.file if self.from_file else ""
        try:
            self._renew_tls(check_dates)
        # The password is renewed even if the new certificate is not valid yet.
        finally:
            self._renew_password(password_file)
        files = filter(None, (*self.tls_files, password_file))
        if missing := [it for it in files if not os.path.exists(it)]:
            raise ConfigError(f"{missing[0]} is missing")

    def _renew_tls(self, check_dates: Callable[[Path, Path], None]) -> None:
        ca_file, cert, _ = self.tls_files
        contents = _contents_of(*self.tls_files)
        if contents == self._tls_contents or ca_file not in contents:
            return
        renewed = context(*self.tls_files)
        if cert:
            check_dates(Path(cert), Path(ca_file))
        self.context = renewed
        self._tls_contents = contents

    def _renew_password(self, file: str) -> None:
        contents = _contents_of(file)
        if contents and contents != self._password_contents:
            self.read(file)
        self._password_contents = contents

    def read(self, file: str) -> None:
        """Read the password from a file."""
        self.from_file = password_files.read(file)
        self.password = self.from_file.text


mine = Credentials()
"""The credentials of this process."""


def _contents_of(*files: str) -> dict[str, bytes]:
    contents = {}
    for file in filter(os.path.isfile, files):  # a pipe cannot be read again
        with restated(OSError, ConfigError, file):
            contents[file] = Path(file).read_bytes()
    return contents


def context(ca_file: str, cert: str, key: str) -> ssl.SSLContext | None:
    """Return the TLS context for these files, None without a CA."""
    if not ca_file:
        return None
    given = [file for file in (ca_file, cert, key) if file]
    try:
        made = ssl.create_default_context(cafile=ca_file)
        if cert:
            made.load_cert_chain(cert, key or None)
    except OSError as error:
        # OpenSSL names no file, so look for one that is missing or is no text.
        for file in given:
            with restated(OSError, ConfigError, file):
                text_files.decoded(Path(file).read_bytes(), file)
        no_key = "; give --tls-key too" if cert and not key else ""
        why = f"{getattr(error, 'reason', '') or error}{no_key}"
        raise ConfigError(f"cannot load the TLS files {', '.join(given)}: {why}") from error
    made.set_alpn_protocols([TOOL_ALPN])
    return made
