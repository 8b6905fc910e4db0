"""The flags for the user, the password and the TLS files of a command."""

import argparse
from collections.abc import Sequence
from typing import Final

from eraft.errors import ConfigError
from eraft.metaserver.users import DEFAULT
from eraft.tools.cluster_client.credentials import mine
from eraft.tools.files import text_files
from eraft.tools.settings import environment
from eraft.tools.settings.node_settings import flag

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


def add_flags(parser: argparse.ArgumentParser, *, again: bool = False, tls: bool = True) -> None:
    """Add the flags. With `again`, a subcommand's flags override the global ones if given."""
    group = parser.add_argument_group("login flags", TEXT)
    for name, (metavar, text) in _FLAGS.items():
        if name.startswith("tls_") and not tls:
            continue
        default = argparse.SUPPRESS if again else environment.text(name)
        group.add_argument(
            flag(name),
            # The prefix keeps these apart from a node's own settings, such as `tls_ca`.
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
    user = args.my_user
    file = args.my_password_file
    if user and not file:
        raise ConfigError("--user needs --password-file")
    mine.user = user or (DEFAULT if file else "")
    mine.password = b""
    mine.from_file = None
    if file:
        mine.read(file)
    if args.my_tls_cert and not args.my_tls_ca:
        raise ConfigError("--tls-cert needs --tls-ca")
    mine.read_tls(args.my_tls_ca, args.my_tls_cert, args.my_tls_key)
