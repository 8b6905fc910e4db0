"""`eraft celery-file`: print the file that an application of Celery imports."""

import argparse
from pathlib import Path
from typing import Final

from eraft.cli.arguments import Commands, add_command

TEXT = """
Prints a Python file that connects Celery to eraft. With it, the tasks of a dead worker run again
within two minutes, and a task that keeps killing its process is set aside.
"""
EXAMPLES = "  eraft celery-file > eraft_celery.py"
FILE: Final = Path(__file__).with_name("for_celery") / "eraft_celery.py"
"""Its folder is no package, because eraft itself must not import Celery."""


def add_parser(commands: Commands) -> None:
    add_command(
        commands,
        "celery-file",
        run,
        "print a Python file that makes Celery rerun the tasks of dead workers",
        TEXT,
        EXAMPLES,
    )


def run(_: argparse.Namespace) -> int:
    print(FILE.read_text(encoding="utf-8"), end="")
    return 0
