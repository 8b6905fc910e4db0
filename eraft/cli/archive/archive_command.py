"""`eraft archive`: the parser of all operations, and the two that talk to the nodes.

Those two are `run` and `forget`. The others only read the archive, and have their own modules.
"""

from __future__ import annotations

import argparse
import tempfile
from contextlib import suppress

from eraft.cli.archive import check_commands, extract_command, log_command, opening
from eraft.cli.arguments import (
    Commands,
    add_command,
    add_count,
    add_operations,
    add_path,
    add_value,
)
from eraft.cli.flags.cluster_flags import add_nodes, all_nodes
from eraft.errors import EraftError
from eraft.tools import times
from eraft.tools.archive.archiver import Archiver, Policy
from eraft.tools.archive.stores import open_store
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed, interruptible
from eraft.tools.terminal import logs

TEXT = """
Keeps an archive of a cluster, from which you can restore any moment. URL is a directory, or
s3://bucket/prefix. For S3, install boto3, and set the keys and the endpoint as for the AWS
command line: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and perhaps AWS_ENDPOINT_URL.

Only `run` and `forget` need the cluster. A TIME has a zone, such as 2030-01-31T14:05:00Z, or has
the form "10m ago".
"""
EXAMPLES = """
  eraft archive run s3://bucket/prod --keep 7d --node 10.0.0.1:26379
  eraft archive status s3://bucket/prod
  eraft archive log s3://bucket/prod --database 3 --command FLUSHDB --from "1h ago"
  eraft archive extract s3://bucket/prod ./before --before 2:921:2
  eraft backup restore ./before --database 3 --replace --node 10.0.0.1:26379
"""
RUN_TEXT = """
Copies the committed log of each group to the archive about once a second, and at times a snapshot
of it, a base. The command runs until you stop it, and goes on where the archive ends. Nodes never
wait for it. One cluster has one archiver.
"""
FORGET_TEXT = """
Tells the nodes that the cluster has no archiver any longer, which ends their warnings. Stop
`eraft archive run` first. The archive stays as it is. If it is lost, this lets a new one begin
at its URL.
"""


def add_parser(commands: Commands) -> None:
    summary = "archive all writes, and extract a backup of any past moment"
    inner = add_operations(commands, "archive", summary, TEXT, EXAMPLES)
    archiver = add_command(
        inner, "run", run, "keep copying a cluster's writes to its archive", RUN_TEXT
    )
    opening.add_url(archiver)
    summary = (
        "how far back moments stay restorable, such as 7d or 12h; older data is deleted"
        " (default: keep everything)"
    )
    add_value(archiver, "--keep", "DURATION", times.read_duration, summary)
    summary = "store a snapshot of each group, called a base, at least this often (default 1d)"
    add_value(archiver, "--base-every", "DURATION", times.read_duration, summary, default="1d")
    summary = (
        "the directory that buffers up to 1 GiB while the archive cannot be reached (default:"
        " the temporary directory)"
    )
    add_path(archiver, "--spool", "DIR", summary)
    summary = (
        "let a cluster that was copied from the archived one continue the archive; without"
        " this flag, the command refuses such a copy and tells you N"
    )
    add_count(archiver, "--take-over", summary)
    add_nodes(archiver)
    check_commands.add_status(inner)
    log_command.add_parser(inner)
    extract_command.add_parser(inner)
    check_commands.add_verify(inner)
    add_nodes(
        add_command(
            inner,
            "forget",
            forget,
            "tell the nodes that archiving has ended, so that they stop warning",
            FORGET_TEXT,
        )
    )


def run(args: argparse.Namespace) -> int:
    policy = Policy(args.keep, args.base_every, args.spool or tempfile.gettempdir(), args.take_over)
    archiver = Archiver(all_nodes(args), open_store(args.url), policy)
    logs.start("text")
    with interruptible():
        archiver.start()
        with suppress(KeyboardInterrupt):
            archiver.record()
        archiver.finish()
    return 0


def forget(args: argparse.Namespace) -> int:
    problems = []
    for where in {*all_nodes(args).addresses.values()}:
        try:
            # The numbers are the archiver's id, the archived moment and the end of the last gap. A
            # moment of 0 makes the node forget the archive.
            admin.ask(where, "ARCHIVED", 0, 0, 0)
        except EraftError as error:
            problems.append(str(error))
    if problems:
        raise CommandFailed(f"some nodes still expect an archiver: {'; '.join(problems)}")
    print("the nodes expect no archiver until they hear from one again")
    return 0
