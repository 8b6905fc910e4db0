"""`eraft demo`: starts a real cluster, kills nodes, moves buckets, and checks every step."""

from __future__ import annotations

import argparse
import shlex
import signal
import tempfile
from importlib.util import find_spec
from pathlib import Path

from eraft.cli.arguments import Commands, add_command, add_path, add_switch
from eraft.errors import ConfigError
from eraft.storage.log_files import names_in, not_empty
from eraft.tools.cluster_client import credentials
from eraft.tools.demo.steps import Demo
from eraft.tools.failures import CommandFailed

TEXT = """
Shows that a cluster loses no acknowledged write when its nodes fail. The demo starts 3 nodes
on 127.0.0.1 in standalone mode, and kills the leader while redis-py pushes jobs.

Next it starts 3 nodes in cluster mode, with the metaserver and 2 groups of 3 replicas each. It
writes and reads with redis-py, and with redis-cli if that is installed. It then kills a leader,
adds a node and a group, moves buckets to the new group, removes a group, and kills all nodes.

At the end, it stops all processes and removes its directory.

The exit status is 0 if all checks pass. Otherwise it is 1, and the demo names the failed check.
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands, "demo", run, "watch a cluster survive failures without losing writes", TEXT
    )
    add_path(
        parser, "--dir", "DIR", "an empty or new directory on a real disk (default: ./demo-...)"
    )
    add_switch(parser, "--keep", "leave the nodes running and keep the directory")


def run(args: argparse.Namespace) -> int:
    # Nodes do not need redis-py, so their check of the dependencies does not cover it.
    if find_spec("redis") is None:
        raise CommandFailed("the demo needs redis-py: pip install 'redis>=5'")
    if credentials.mine.user or credentials.mine.context:
        raise ConfigError(
            "the demo starts clusters without users and TLS: leave out --password-file and"
            " --tls-ca, also as environment variables"
        )
    if args.dir:
        directory = Path(args.dir).absolute()
        if directory.exists() and (names := names_in(directory)):
            raise CommandFailed(f"{directory} {not_empty(names)}: choose an empty or new directory")
    else:
        directory = Path(tempfile.mkdtemp(prefix="demo-", dir=Path.cwd()))
    demo = Demo(directory)
    # Treat SIGTERM like Ctrl-C, so that the nodes are stopped in either case.
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        demo.show()
    except CommandFailed as failure:
        print(f"\nFAILED: {failure}", flush=True)
        demo.show_logs()
        return 1
    finally:
        if args.keep:
            stop = shlex.join(["eraft", "cluster", "stop", "--dir", str(directory)])
            print(f"the nodes still run; to stop them: {stop}")
        else:
            demo.remove()
        signal.signal(signal.SIGTERM, before)
    return 0
