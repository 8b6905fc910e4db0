"""`eraft import`: keys from a file or from a running Redis.

This module checks the flags, chooses the kind of import, and prints the result. There are three
kinds: the load of a file, a single copy of a server, and a live import with --follow and
--cut-over. `eraft.tools.importer` does the work.
"""

from __future__ import annotations

import argparse
import os
import shlex
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Final, NamedTuple

from eraft.cli.arguments import Commands, add_command, add_switch, whole
from eraft.cli.flags import source_flags
from eraft.cli.flags.cluster_flags import add_nodes, all_nodes
from eraft.errors import ConfigError, EraftError
from eraft.quoting import counted
from eraft.tools.backup import restoring
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed, if_interrupted, interruptible, restated
from eraft.tools.files import text_files
from eraft.tools.importer import file_import, redis_import, source, target, users
from eraft.tools.importer.access import url
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.follow import takeover
from eraft.tools.importer.follow.live_import import LiveImport
from eraft.tools.importer.follow.spool import Spool
from eraft.tools.importer.left_behind import ReportFile
from eraft.tools.importer.occupancy import Existing
from eraft.tools.importer.soundness.flaws import Waiver
from eraft.tools.importer.source import Server
from eraft.tools.importer.target import Target
from eraft.tools.terminal import progress_line

TEXT = """
Imports keys, their TTLs, and functions from one of these sources:

- A running Redis, Valkey or Redis Cluster, as redis://[user:password@]host:port[/database],
  rediss:// for TLS, or unix:///path. Stop its writers first, unless you give --follow. The
  command reads the source twice, and fails if it has changed.
- A dump.rdb of Redis 6 to 8 or Valkey. The command checks it before it loads any key.
- An append-only file. Name its directory, its manifest, or the single file before Redis 7.
- Redis's data directory. The command takes the newer of its dump and its append-only file.
- A file from `eraft export`.

The command first checks that the source is whole and current. It refuses a part of a Redis
Cluster, a replica without its master, and a file that is older than the one beside it.

The URL's query takes the options of redis-py, such as ssl_ca_certs, ssl_certfile, ssl_keyfile,
ssl_check_hostname and ssl_cert_reqs. With master_name, its host is a sentinel. Flags such as
--tls-ca and --user are for the cluster, not for the source.

With --follow, your application keeps running during the import. The command copies a Redis 7
or later, and then replays its writes like a replica. To switch over, stop the application, run
the command with --cut-over in a second terminal, and start the application on eraft. The
cut-over names the workers and producers that are still connected, and waits for them. If
--follow exits before the cut-over, run it again, and it resumes.

The command refuses to import into a database that has keys. With --replace, it first deletes
all keys of that database. With --merge, it keeps them all, and adds the source's other keys.
If the two have different values for a key, it lists that key, and exits with status 1. To
continue an interrupted import, run the same command again; after a pipe, add --merge.

Standalone mode accepts databases 0 to 15, and cluster mode only database 0. --follow and
append-only files need standalone mode, and cannot be merged.

eraft cannot import other databases, module types, or values beyond its limits. The command
lists such keys in a report, and exits with status 1. `eraft check-redis` finds them in advance.
It warns before it begins if the keys seem to exceed the size of a database.
"""
EXAMPLES = """
  eraft import redis://10.0.9.9:6379 --follow --node 10.0.0.1:26379
  eraft import redis://10.0.9.9:6379 --cut-over --users --node 10.0.0.1:26379
  eraft import 'rediss://redis.internal:6380?ssl_ca_certs=ca.crt' --node 10.0.0.1:26379
  eraft import /var/lib/redis/appendonlydir --node 127.0.0.1:26379      into `eraft dev`
  eraft import dump.rdb --database 20 --into 1 --node 10.0.0.1:26379
  eraft import master-2.rdb --merge --node 10.0.0.1:26379
  zcat keys.resp.gz | eraft import - --node 10.0.0.1:26379
"""
Accounts = dict[bytes, list[bytes]]
"""The ACL rules of each user of the source, by the user's name."""
_WAIVERS: Final = {
    Waiver.PARTIAL: "import the source even if it is only a part of the data",
    Waiver.STALE: "import the source even if it may lack the last writes",
    Waiver.INEXACT: "accept the copy of a server even if the server changes meanwhile",
}
_EXISTING: Final = {
    Existing.MERGE: "keep the cluster's keys, and add those of the source that it lacks",
    Existing.REPLACE: "first delete all keys of the databases that get keys, and replace function"
    " libraries of the same names",
}
_OF_SERVERS: Final = ("follow", "cut_over", "users", "source_password_file")
"""The flags that need a running server as the source."""


def add_parser(commands: Commands) -> None:
    summary = "import data from a running Redis or from its files"
    parser = add_command(commands, "import", run, summary, TEXT, EXAMPLES)
    parser.usage = (
        "eraft import [-h] (FILE | - | redis://HOST:PORT) (--node HOST:ADMINPORT | --dir DIR)"
        "\n                    [--follow] [--cut-over] [--users] [--database N [--into N]]"
        "\n                    [--merge | --replace]"
    )
    add = parser.add_argument
    add(
        "source",
        metavar="redis://HOST:PORT",
        help="the source: a server's URL, a file, or - to read one file from standard input",
    )
    add("--database", type=_database, metavar="N", help="import only this database of the source")
    add(
        "--into",
        type=_database,
        metavar="N",
        help="import --database into this database (default: the same number)",
    )
    one_of = parser.add_mutually_exclusive_group().add_argument
    for flag, summary in _EXISTING.items():
        one_of(flag.value, action="store_const", dest="existing", const=flag, help=summary)
    add_switch(parser, "--follow", "copy the data, then replay new writes until the cut-over")
    add_switch(
        parser,
        "--cut-over",
        "finish a --follow import, after you have stopped the source's writers",
    )
    add_switch(
        parser, "--ignore-clients", "with --cut-over, do not wait for the source's clients to leave"
    )
    add_switch(parser, "--without-source", "with --cut-over, finish even though the source is lost")
    add_switch(parser, "--users", "also import the users and their passwords, at the end")
    for waiver, summary in _WAIVERS.items():
        add(waiver.value, action="append_const", dest="waivers", const=waiver, help=summary)
    parser.set_defaults(waivers=[])
    add(
        "--spool",
        type=text_files.local,
        metavar="DIR",
        help="the directory in which --follow buffers the snapshot and the writes"
        " (default: under ~/.local/state/eraft)",
    )
    add(
        "--report",
        type=text_files.local,
        default="",
        metavar="FILE",
        help="list the keys that were not imported in this file (default: a temporary file)",
    )
    source_flags.add_flags(parser)
    add_nodes(parser)


def _database(text: str) -> int:
    return whole(text, "the number of a database")


def run(args: argparse.Namespace) -> int:
    if not url.is_url(args.source):
        args.source = text_files.path(args.source)  # $NAME may stand for a URL
    server = (
        source.parse(args.source, args.source_password_file) if url.is_url(args.source) else None
    )
    # The one database of the source that is imported, or None for all.
    only = server.database if server and server.database is not None else args.database
    _check_flags(args, server, only)
    nodes = all_nodes(args)
    addresses = restoring.client_addresses(nodes)
    if server and not args.without_source:
        _refuse_itself(server, nodes, {*addresses, *addresses.values()})
    with restated(admin.Refused, CommandFailed, "--users: the source refuses ACL LIST"):
        accounts = users.read(server) if server and args.users else None
    with restated(OSError, ConfigError, f"--report {args.report}"):
        report = ReportFile(args.report)
    with interruptible(), closing(report):
        with target.opened(nodes, only, args.into, report, args.existing) as cluster:
            destination, outcome, brought = _bring(args, server, cluster, accounts)
        progress_line.clear()
        print(counted(destination.keys, "key was", "keys were"), outcome, flush=True)
        for database in cluster.size_limits.caches:
            print(f"db{database} is a cache, so it may evict any keys that it got", flush=True)
        if destination.libraries:
            print(f"function libraries loaded: {destination.libraries}", flush=True)
        if brought is not None:
            print(f"users imported: {brought}")
        elif server and not args.without_source and (args.cut_over or not args.follow):
            _offer_users(server, "--users" if args.cut_over else f"--users {Existing.MERGE}")
        if server and only is not None and not args.without_source:
            _name_other_databases(server, only)
        check_complete(destination)
    return 0


def _refuse_itself(server: Server, nodes: Nodes, addresses: set[str]) -> None:
    """Refuse an import of a cluster into itself, whose keys --replace would delete."""
    if server.is_in(nodes.ask("STATUS")["cluster_id"], addresses):
        raise ConfigError(f"{server.where} is this cluster itself: give the address of the source")


def _check_flags(args: argparse.Namespace, server: Server | None, only: int | None) -> None:
    if args.database not in (None, only):
        raise ConfigError(f"the URL names database {only}, and --database another one")
    for name in _OF_SERVERS if server is None else ():
        if getattr(args, name):
            raise ConfigError(
                f"--{name.replace('_', '-')} needs a running Redis: redis://HOST:PORT"
            )
    if args.without_source and (args.follow or args.users or not args.cut_over):
        raise ConfigError("--without-source needs --cut-over, and excludes --follow and --users")
    if args.ignore_clients and not args.cut_over:
        raise ConfigError("--ignore-clients needs --cut-over")
    if args.waivers and (args.follow or args.cut_over):
        raise ConfigError(
            f"{args.waivers[0]} excludes --follow and --cut-over, which wait for all writes. If"
            " the source's master is lost, finish with --cut-over --without-source"
        )
    if args.spool is not None and not (args.spool and (args.follow or args.cut_over)):
        raise ConfigError("--spool needs a directory, and --follow or --cut-over")
    with suppress(OSError):
        if args.report and os.path.samefile(args.report, args.source):
            raise ConfigError("--report would overwrite the source")


def _offer_users(server: Server, flags: str) -> None:
    with suppress(EraftError):
        if count := len(users.read(server)):
            print(f"the source has {counted(count, 'ACL user')}: add {flags} to import its users")


def _name_other_databases(server: Server, only: int) -> None:
    """Print the source's other databases, which stay behind.

    The URL of an application often ends in /0, although it keeps results in another database.
    """
    with suppress(EraftError), server.connect() as connection:
        for database, keys in source.identify(connection).sizes.items():
            if database != only:
                print(f"database {database} of the source stays behind: {counted(keys, 'key')}")


def check_complete(destination: Destination) -> None:
    """Raise CommandFailed if anything stays behind."""
    left = destination.left
    if lines := left.lines():
        left.finish()
        listed = [f"the whole list: {left.file.path}"] if left.file else []
        raise CommandFailed("\n  ".join(("not imported:", *lines, *listed)))


class _Result(NamedTuple):
    destination: Destination
    outcome: str
    """The words that follow "N keys were" in the output."""
    users: int | None = None
    """The number of imported users, or None without --users."""


def _bring(
    args: argparse.Namespace, server: Server | None, cluster: Target, accounts: Accounts | None
) -> _Result:
    """Do the import. `accounts` are the users to bring."""
    if server is None:
        destination, bar = file_import.load(args.source, cluster, args.waivers)
        cluster.occupancy.unmark(destination.filled)
        return _Result(destination, f"loaded, {bar.rate()}")
    is_followed = args.follow or args.cut_over
    if not args.without_source:
        cluster.estimate_fit(server, is_followed=is_followed)
    if is_followed:
        return _follow(args, server, cluster, accounts)
    destination = cluster.destination()
    # Expiry times are shifted by the difference between the clocks of the source and the cluster.
    ahead_ms = source.clock_ahead_ms(lambda: cluster.sender.request(admin.encode("TIME")))
    bar = redis_import.copy(server, destination, ahead_ms, args.waivers, cluster.make_room)
    cluster.occupancy.unmark(destination.filled)
    outcome = f"copied, {bar.rate()}"
    if Waiver.INEXACT in args.waivers:
        outcome += "; writes during the copy may be missing"
    notes = destination.left.notes
    brought = None if accounts is None else users.bring(accounts, cluster.nodes, notes)
    return _Result(destination, outcome, brought)


def _follow(
    args: argparse.Namespace, server: Server, cluster: Target, accounts: Accounts | None
) -> _Result:
    """Run a live import, or wait for the process that runs it. Return after the cut-over."""
    path = Path(args.spool) if args.spool else takeover.default_spool(cluster.nodes, cluster.only)
    hint = "the import is not complete: run the same command to continue"
    with ExitStack() as stack, if_interrupted(hint):
        try:
            spool = Spool(path.absolute())
            earlier = spool.load()
            if args.cut_over:
                if not args.without_source:
                    takeover.check_followed(spool, server)
                stack.enter_context(spool.asking_for_cut_over(ignores_clients=args.ignore_clients))
            # Only one process can own the spool. A cut-over waits until the running importer has
            # ended, and then takes the spool itself.
            may_wait = args.cut_over and not args.without_source
            takeover.wait_for_spool(spool, server, stack, may_wait=may_wait)
            importer = LiveImport(server, cluster, spool, _cut_over_command(args, server), earlier)
            if args.without_source:
                importer.finish_without_source()
            else:
                importer.follow(may_begin=args.follow)
            if accounts is not None and importer.users is None:
                notes = importer.replayer.left.notes
                with suppress(EraftError):  # they may have changed since this command began
                    accounts = users.read(server)
                importer.note_users(users.bring(accounts, cluster.nodes, notes))
        except OSError as error:
            raise CommandFailed(f"{path}: {error.strerror}; give another --spool") from error
    advice = "" if importer.replayer.left.lines() else ": start the application on eraft"
    return _Result(importer.replayer, f"cut over{advice}", importer.users)


def _cut_over_command(args: argparse.Namespace, server: Server) -> str:
    """Return the command line for the cut-over of this import, without the source's password."""
    words = ["eraft", "import", *source_flags.words(args, server), "--cut-over"]
    if args.dir:
        words += ["--dir", args.dir]
    elif args.node:
        words += ["--node", args.node[0]]
    for name in ("database", "into", "spool"):
        if (value := getattr(args, name)) is not None:
            words += [f"--{name}", str(value)]
    return shlex.join(words)
