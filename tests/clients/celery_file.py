"""eraft's file for Celery, as an application has it."""

import shutil
from pathlib import Path

from eraft.cli.celery_file import FILE
from tests.clients.guide import install_python


def install(directory: Path) -> dict[str, str]:
    """Copy the file to a directory. Return Celery's variables, or raise `Missing`."""
    shutil.copy(FILE, directory)
    return install_python(directory)
