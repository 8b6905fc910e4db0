"""`eraft sidekiq-fetch`: print the Ruby file beside this module."""

import argparse
from pathlib import Path

from eraft.cli.arguments import Commands, add_command

TEXT = "Prints a Ruby file for Sidekiq 7 and 8, with which a worker that crashes loses no job."
EXAMPLES = "  eraft sidekiq-fetch > sidekiq_fetch.rb"


def add_parser(commands: Commands) -> None:
    add_command(
        commands,
        "sidekiq-fetch",
        run,
        "print a Ruby file with which a crashed Sidekiq worker loses no job",
        TEXT,
        EXAMPLES,
    )


def run(_: argparse.Namespace) -> int:
    print(Path(__file__).with_suffix(".rb").read_text(), end="")
    return 0
