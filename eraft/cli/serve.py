"""`eraft serve`: one node in the foreground."""

from __future__ import annotations

import argparse

from eraft.cli import imports
from eraft.cli.arguments import Commands, add_command, add_path
from eraft.cli.flags import setting_flags
from eraft.tools.settings import node_settings
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.machines import capacity
from eraft.tools.terminal import logs

TEXT = """
Runs one node from a data directory that `eraft init` has formatted. The node stays in the
foreground and logs to standard error. SIGTERM or Ctrl-C stops it cleanly.

You can give each setting as a flag or as a key in the TOML file, such as
client = "127.0.0.1:6379" or segment_size_bytes = 67108864. Flags override the file.

If other machines can reach the node's ports, you need either TLS or --insecure. For TLS,
create the files with `eraft certs`, and give --tls-cert, --tls-key and --tls-ca. Until the
cluster has a password, the node accepts only local clients, unless you give --insecure.
"""
EXAMPLES = """
  eraft serve --data-dir ./n1
  eraft serve --config /etc/eraft.toml
  eraft serve --data-dir ./n2 --client 127.0.0.1:6380 --peer 127.0.0.1:16380 --admin 127.0.0.1:26380
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "serve", run, "run one node of a cluster", TEXT, EXAMPLES)
    add_path(parser, "--config", "FILE.toml", "read settings from this file; flags override them")
    setting_flags.add_flags(parser)


def run(args: argparse.Namespace) -> int:
    from eraft.net.process import dependencies

    options = node_settings.load(args.config, setting_flags.given_flags(args))
    processes.ask_for_huge_pages()  # may run the command again, and then does not return
    dependencies.check()
    options = capacity.with_shares(options)
    logs.start(options.log_format)
    with imports.uncollected(freeze=True):
        from eraft.net import server

    return server.run(options)
