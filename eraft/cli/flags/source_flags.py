"""The flag for the password of the Redis that `eraft import` and `eraft check-redis` read."""

import argparse
from typing import Final

from eraft.cli.arguments import add_path
from eraft.tools.importer.source import PASSWORD_VARIABLE, Server

_FLAG: Final = "--source-password-file"


def add_flags(parser: argparse.ArgumentParser) -> None:
    summary = f"read the source's password from this file (default: ${PASSWORD_VARIABLE})"
    add_path(parser, _FLAG, "FILE", summary)


def words(args: argparse.Namespace, server: Server) -> list[str]:
    """Return the words that name the same source in another command. They show no password."""
    file = args.source_password_file
    return [server.url, _FLAG, file] if file else [server.url]
