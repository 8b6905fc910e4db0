"""`make bench-redis` with the delays of a real network and a real disk.

All systems and the load generator run in a network namespace of their own. There each packet takes
half of a round trip, between a client and a server as between two servers. Each sync takes at least
its given time. The process that delays the packets shares the CPUs with the servers.

This needs `ip`, user namespaces, and the right to open /dev/net/tun. The namespace reaches no other
machine, so job libraries have to be installed already, by a run without delays.
"""

from __future__ import annotations

import argparse
import ctypes
import math
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import NoReturn

from bench.clients import HOST
from bench.comparison import exit_code
from bench.programs import compiled, program
from eraft.errors import ConfigError

DEVICE = "delayed"
ROUTING = f"""
link set lo up
link set {DEVICE} mtu 9000 txqueuelen 10000 up
route add default dev {DEVICE} src {HOST} table 1
rule add priority 1 iif lo lookup 1
rule add priority 2 lookup local
rule delete priority 0
"""
"""Commands of `ip`. A packet that a process sends goes to the device, and arrives from there."""
DEVICE_SETTINGS = ("route_localnet", "accept_local")
"""They let the device carry packets from a loopback address, and to one."""
CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
MAX_DELAY_MS = 100.0
"""Far below the timeouts after which the systems would elect other leaders."""
NS_PER_MS = 1_000_000
ROUND_TRIPS = 50


def milliseconds(text: str) -> float:
    """Return the value of a flag that is a delay."""
    try:
        delay_ms = float(text)
    except ValueError:
        delay_ms = math.nan
    if not 0 <= delay_ms <= MAX_DELAY_MS:
        raise argparse.ArgumentTypeError(f"{text!r} is no number from 0 to {MAX_DELAY_MS:g}")
    return delay_ms


def enter_namespaces() -> None:
    """Give this process a network of its own, in which it is root; ConfigError if it may not."""
    maps = {"setgroups": "deny", "uid_map": f"0 {os.getuid()} 1", "gid_map": f"0 {os.getgid()} 1"}
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWUSER | CLONE_NEWNET):
        why = os.strerror(ctypes.get_errno())
        raise ConfigError(f"cannot make a user and a network namespace: {why}")
    for name, text in maps.items():
        Path("/proc/self", name).write_text(text)


@contextmanager
def delayed_network(round_trip_ms: float) -> Iterator[None]:
    """Move this process for good into a network that delays packets until the block ends."""
    ip = program("ip")
    command = [compiled("delay_packets"), DEVICE, str(round(round_trip_ms * NS_PER_MS / 2))]
    enter_namespaces()
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as wire:
        try:
            assert wire.stdout is not None
            if (said := wire.stdout.readline().decode().strip()) != "ready":
                raise ConfigError(f"cannot make a TUN device: {said}")
            _route_through_device(ip)
            yield
        finally:
            wire.kill()


def _route_through_device(ip: str) -> None:
    settings = Path("/proc/sys/net/ipv4/conf")
    for name in DEVICE_SETTINGS:
        (settings / DEVICE / name).write_text("1")
    # A new namespace can inherit this filter, which would drop every packet from the device.
    for device in "all", DEVICE:
        (settings / device / "rp_filter").write_text("0")
    done = subprocess.run(
        [ip, "-batch", "-"], input=ROUTING, capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        raise ConfigError(f"cannot route packets to the TUN device: {done.stderr.strip()}")


def delayed_syncs(sync_ms: float) -> dict[str, str]:
    """Return the environment of a process whose syncs take at least so long."""
    library = compiled("delay_syncs", "-shared", "-fPIC")
    return os.environ | {
        "LD_PRELOAD": f"{os.environ.get('LD_PRELOAD', '')} {library}".strip(),
        "DELAY_SYNCS_NS": str(round(sync_ms * NS_PER_MS)),
    }


def round_trip_us() -> float:
    """Return the median time for a byte to reach another socket, and to come back."""
    times_s = []
    with (
        socket.create_server((HOST, 0)) as listener,
        socket.create_connection(listener.getsockname()) as near,
        listener.accept()[0] as far,
    ):
        for _ in range(ROUND_TRIPS):
            before_s = time.perf_counter()
            near.sendall(b"x")
            far.sendall(far.recv(1))
            near.recv(1)
            times_s.append(time.perf_counter() - before_s)
    return median(times_s) * 1e6


def compare(args: argparse.Namespace, others: Sequence[str]) -> NoReturn:
    """Run the comparison, and exit with its status. Only a new process can preload the library."""
    environment = delayed_syncs(args.sync_ms)
    with delayed_network(args.round_trip_ms):
        print(f"a round trip on the idle network: {round_trip_us():.0f} us", flush=True)
        command = [sys.executable, "-m", "bench.redis", *others]
        with subprocess.Popen(command, env=environment) as child:
            # The child needs the network to stop its servers. A Ctrl-C reaches it by itself.
            signal.signal(signal.SIGINT, signal.SIG_IGN)
            signal.signal(signal.SIGTERM, lambda *_: child.terminate())
            sys.exit(child.wait())


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.delayed",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="Other arguments, such as --only queues, go to `python -m bench.redis`.",
        allow_abbrev=False,
    )
    parser.add_argument(
        "--round-trip-ms", type=milliseconds, default=0.3, metavar="MS", help="default 0.3"
    )
    parser.add_argument("--sync-ms", type=milliseconds, default=1.0, metavar="MS", help="default 1")
    args, others = parser.parse_known_args(argv)
    return exit_code(lambda: compare(args, others))


if __name__ == "__main__":
    sys.exit(main())
