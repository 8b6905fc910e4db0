"""Removal of passwords from the process's title, which `ps` shows to every user of the machine.

The title is cut off at the first argument that may have a password, or that announces one. All
other titles stay as they are, because the supervisors recognize a node by its arguments.

The package setproctitle cannot do this job. It finds the title from the first environment variable,
and silently does nothing if there is none, or if that is GLIBC_TUNABLES or LC_CTYPE.
"""

import os
import re
import sys
from pathlib import Path
from typing import Final

_SECRET: Final = re.compile(
    r"""
      --(requirepass|masterauth|primaryauth|tls-[\w-]*-pass)   # a directive of Redis
    | [^/]*[<>#!]                                              # a rule of `--user`, but no path
    | (--[\w-]+=)?[\s"']*[a-z][\w+.-]*:.*[@?]                  # a URL with a login or a query
    """,
    re.VERBOSE | re.IGNORECASE | re.DOTALL,
)
"""Matches the beginning of an argument at which the title is cut off."""
_ARGUMENT_FIELDS: Final = slice(45, 47)
"""`arg_start` and `arg_end` among the fields after the command's name: see proc_pid_stat(5)."""


def hide_passwords() -> None:
    """Cut the passwords off this process's title. `sys.argv` is a copy, and keeps them."""
    first = next(filter(_SECRET.match, sys.argv[1:]), None)
    if first is None:
        return
    import ctypes  # only a few commands should pay for this import

    fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
    start, end = map(int, fields[_ARGUMENT_FIELDS])
    title = ctypes.string_at(start, end - start)
    kept = len(title.partition(b"\0%b\0" % os.fsencode(first))[0])
    ctypes.memset(start + kept, 0, len(title) - kept)
