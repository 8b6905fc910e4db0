"""Certificates for the systems that are measured with TLS."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from bench.clients import HOST
from eraft.tools.cluster_client import credentials
from eraft.tools.cluster_client.credentials import Credentials
from eraft.tools.failures import CommandFailed

CLUSTER = "bench"
MACHINES = ("m1", "m2", "m3")


def make(directory: Path) -> Credentials:
    """Make a CA and a certificate for each machine; return the credentials of an operator."""
    command = [sys.executable, "-P", "-m", "eraft", "certs", "--cluster-id", CLUSTER]
    command += ["--dir", str(directory), *(f"{name}={HOST}" for name in MACHINES)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CommandFailed(f"eraft certs: {done.stderr.strip()}")
    return Credentials(context=credentials.context(*files(directory, MACHINES[0])))


def files(directory: Path, machine: str) -> tuple[str, str, str]:
    """Return the paths of the CA's certificate, the machine's, and its key."""
    return f"{directory}/ca.crt", f"{directory}/{machine}.crt", f"{directory}/{machine}.key"
