"""`eraft certs`: creation and renewal of a cluster's certificates."""

from __future__ import annotations

import argparse
import shlex
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from eraft import limits
from eraft.cli.arguments import Commands, add_command, add_count, add_path, add_switch
from eraft.errors import ConfigError

if TYPE_CHECKING:
    from eraft.tools.certificates.ca import CertificateAuthority

TEXT = """
Creates a TLS certificate and key in DIR for each machine that you name. The first run also
creates the cluster's certificate authority (CA), ca.crt and ca.key. Run the command again
with the same DIR to add or renew certificates. If you name no machine, it renews them all.
Running nodes load renewed files without a restart.

Copy ca.crt, NAME.crt and NAME.key to the machine NAME. Keep ca.key off the machines, because
anyone who has it can join the cluster. A machine's certificate also logs you in as an operator:
`eraft --tls-ca ca.crt --tls-cert NAME.crt --tls-key NAME.key status ...`.

The CA is valid for 10 years. To renew it without downtime, run the command three times:

1. With --renew-authority, it adds a new CA to ca.crt. Copy ca.crt to all machines and clients.
2. Without names, it renews all certificates. Copy each one to its machine.
3. With --drop-old-authority, it removes the old CA from ca.crt. Copy ca.crt again.

If a machine is down during these steps, copy its three files to it later.
"""
EXAMPLES = """
  eraft certs --cluster-id shop --dir certs m1=10.0.0.1 m2=10.0.0.2,m2.example.org m3=10.0.0.3
  eraft certs --cluster-id shop --dir certs --days 30 laptop=127.0.0.1
  eraft certs --cluster-id shop --dir certs
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands, "certs", run, "create and renew the TLS certificates of a cluster", TEXT, EXAMPLES
    )
    parser.add_argument(
        "--cluster-id",
        required=True,
        metavar="C",
        help="the cluster's name, as given to `eraft up` or `eraft init`",
    )
    add_path(parser, "--dir", "DIR", "the directory for the certificates and keys", required=True)
    add_count(
        parser, "--days", "how many days the certificates are valid (default 365)", default=365
    )
    step = parser.add_mutually_exclusive_group()
    add_switch(step, "--renew-authority", "create a new CA, and keep trusting the old one")
    add_switch(step, "--drop-old-authority", "remove the old CA from ca.crt")
    parser.add_argument(
        "machines",
        nargs="*",
        metavar="NAME=ADDRESS[,ADDRESS...]",
        help="a machine, and the addresses and host names for which its certificate is valid",
    )


def run(args: argparse.Namespace) -> int:
    from eraft.tools.certificates import ca  # slow to import

    machines = dict(_machine(text) for text in args.machines)
    if ca.NAME in machines:
        raise ConfigError(f"no machine can be called {ca.NAME}: the CA's files have that name")
    if args.days > ca.DAYS:
        raise ConfigError(f"--days: at most {ca.DAYS}")
    directory = Path(args.dir)
    issuer = ca.read(directory, args.cluster_id)
    # The start of the command line that the printed next steps suggest.
    again = shlex.join(["eraft", "certs", "--cluster-id", args.cluster_id, "--dir", str(directory)])
    if args.renew_authority or args.drop_old_authority:
        if issuer is None:
            raise ConfigError(f"{directory} has no CA yet")
        if machines:
            raise ConfigError("name no machines: change the CA first, then renew the certificates")
        _change(issuer, again, drops=args.drop_old_authority)
        return 0
    machines = machines or (issuer.issued() if issuer else {})
    if not machines:
        raise ConfigError(
            f"{directory} has no certificates yet: give NAME=ADDRESS for each machine"
        )
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    _issue(issuer or ca.make(directory, args.cluster_id), machines, args.days, again)
    return 0


def _issue(
    issuer: CertificateAuthority, machines: dict[str, list[str]], days: int, again: str
) -> None:
    for name, hosts in machines.items():
        expires = issuer.issue(name, hosts, days)
        where = issuer.directory / name
        print(f"wrote {where}.crt and .key for {', '.join(hosts)}, valid until {expires:%Y-%m-%d}")
    # A certificate never outlasts its CA, so these have become shorter than --days asks for.
    if issuer.expires < datetime.now(UTC) + timedelta(days=days - 1):
        print(f"the CA expires on that day; to renew it:\n  {again} --renew-authority")
    elif issuer.old:
        print(f"next, once all machines have these files:\n  {again} --drop-old-authority")


def _change(issuer: CertificateAuthority, again: str, *, drops: bool) -> None:
    if drops:
        issuer.drop_old()
        print(f"{issuer.file} now holds only the new CA")
        print("next: copy it to all machines and clients")
    else:
        new = issuer.renew()
        print(f"{new.file} now holds the old CA and a new one, valid until {new.expires:%Y-%m-%d}")
        print(f"next: copy it to all machines and clients, then renew all certificates:\n  {again}")


def _machine(text: str) -> tuple[str, list[str]]:
    from eraft.tools.certificates.certified_names import names_of

    name, equals, hosts = text.partition("=")
    plain = name.replace("-", "").replace("_", "").replace(".", "")
    if not equals or not plain.isalnum() or not plain.isascii() or len(name) > limits.NAME_CHARS:
        raise ConfigError(f"{text!r} is not NAME=ADDRESS[,ADDRESS...]")
    found = [host.strip() for host in hosts.split(",")]
    if not all(found):
        raise ConfigError(f"{text!r}: an address is empty")
    for host in found:
        names_of(host)  # an error should come before anything is written
    return name, found
