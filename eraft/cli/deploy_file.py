"""`eraft deploy-file`: print a file for a deployment.

In a checkout, the folder beside this module has links into deploy/. A wheel has their contents.
"""

import argparse
from pathlib import Path
from typing import Final

from eraft.cli.arguments import Commands, add_command

TEXT = """
Prints a file for this version of eraft: a systemd unit, the configuration of HAProxy, the alert
rules for Prometheus, or the dashboard for Grafana.
"""
EXAMPLES = """
  eraft deploy-file eraft.service > /etc/systemd/system/eraft.service
  eraft deploy-file alerts.yml > /etc/prometheus/alerts.yml
"""
_FILES: Final = Path(__file__).with_name("deploy_files")


def add_parser(commands: Commands) -> None:
    summary = "print a file for systemd, HAProxy, Prometheus or Grafana"
    parser = add_command(commands, "deploy-file", run, summary, TEXT, EXAMPLES)
    names = sorted(it.name for it in _FILES.iterdir())
    parser.add_argument("name", choices=names, metavar="NAME", help=", ".join(names))


def run(args: argparse.Namespace) -> int:
    print((_FILES / args.name).read_text(encoding="utf-8"), end="")
    return 0
