"""`eraft ready`: whether all nodes of this machine are ready, for health checks."""

from __future__ import annotations

import argparse
import ssl
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from eraft import limits
from eraft.cli.arguments import Commands, add_command
from eraft.cli.machines import up_command
from eraft.net.ports.advertised import reason
from eraft.tools.dev import image
from eraft.tools.supervisor.machines import record
from eraft.tools.supervisor.machines.up_settings import Settings
from eraft.types import is_unspecified, split_address

TEXT = """
Checks the /ready endpoint of each node that `eraft up` runs on this machine, and prints the
reason if a node is not ready. To find the nodes, it reads the same TOML file and environment
variables as `eraft up`. It cannot see the flags that you gave to `eraft up`. In eraft's
container image, without such settings, it checks the node of `eraft redis-server`.

The exit status is 0 if all nodes are ready, so that you may restart the next machine. It is
1 if a node is not ready, and 2 if the settings are wrong.
"""
EXAMPLES = """
  eraft ready                                  in a container
  until eraft ready --config /etc/eraft/eraft.toml; do sleep 1; done
"""


def add_parser(commands: Commands) -> None:
    summary = "check that the nodes of this machine are ready"
    up_command.add_config(add_command(commands, "ready", run, summary, TEXT, EXAMPLES))


def run(args: argparse.Namespace) -> int:
    values = up_command.read(args)
    if image.is_inside() and not values.get("machines") and image.has_ready_node():
        print("ready")
        return 0
    settings = up_command.settings_of(values)
    # `eraft up` records the ids of its nodes in the data directory. Until then, only the port of
    # the first node is asked.
    known = record.read(settings.data_dir)
    node_ids = known.plan.node_ids[known.name] if known and known.formatted else ()
    names = [f"node {it}" for it in node_ids] or [settings.machine]
    problems = [f"{name}: {why}" for n, name in enumerate(names) if (why := _ask(settings, n))]
    print("\n".join(problems) or "ready")
    return 1 if problems else 0


def _ask(settings: Settings, index: int) -> str:
    """Return why a node is not ready, "" if it is."""
    host, port = split_address(settings.listening("http", index))
    if is_unspecified(host):
        host = "::1" if ":" in host else "127.0.0.1"
    if settings.certs is None:
        connection = HTTPConnection(host, port, limits.MACHINE_ASK_S)
    else:
        # Nothing secret is sent, and a certificate need not name the loopback address.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        connection = HTTPSConnection(host, port, timeout=limits.MACHINE_ASK_S, context=context)
    try:
        connection.request("GET", "/ready")
        response = connection.getresponse()
        lines = response.read(limits.MACHINE_REPORT_BYTES).decode(errors="replace").splitlines()
    except (OSError, UnicodeError, HTTPException) as error:
        return f"port {port} does not answer: {reason(error, host)}"
    finally:
        connection.close()
    return "" if response.status == 200 else "; ".join(lines) or f"status {response.status}"
