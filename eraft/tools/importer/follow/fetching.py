"""The fetching of spoiled keys from the source, at the cut-over of a live import.

A key is *spoiled* if eraft has refused a write to it, so that the replay has deleted it. Once the
source is quiet, `cut_over.py` has such keys read from it as a whole. A fetched key counts as copied
once the replay has reached a later offset of the source without another write to it: see
`Replayer.fetched`.

`Replayer.fetched` maps each such key to True if it was copied, and to False if that has failed.
"""

from __future__ import annotations

from collections import defaultdict

from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import redis_import
from eraft.tools.importer.left_behind import LeftBehind, Reason
from eraft.tools.importer.replay.replayer import Key, Replayer
from eraft.tools.importer.source import Server


def fetch(server: Server, replayer: Replayer) -> int:
    """Read the spoiled keys that are not fetched yet; return how many there were."""
    wanted: defaultdict[int, list[Key]] = defaultdict(list)
    for key in replayer.spoiled:
        if key not in replayer.fetched:
            database, _ = key
            wanted[database].append(key)
    selected = replayer.database
    try:
        for database, keys in wanted.items():
            with server.connect() as connection:
                replayer.select(database)
                _fetch(connection, replayer, keys)
    finally:
        replayer.select(selected)
    return sum(map(len, wanted.values()))


def _fetch(connection: admin.Connection, replayer: Replayer, keys: list[Key]) -> None:
    replayer.remove(keys)
    # `Replayer.leave` removes the entry of a key that cannot be copied this time either.
    replayer.fetched.update(dict.fromkeys(keys, True))
    try:
        redis_import.copy_keys(connection, replayer, [name for _, name in keys])
    except (admin.Unreachable, admin.Refused, CommandFailed) as error:
        replayer.flush()
        replayer.remove(keys)
        for key in keys:
            replayer.fetched.pop(key, None)
        if isinstance(error, admin.Unreachable):
            raise
        for key in keys:
            which, advice = replayer.spoiled[key]
            _, name = key
            replayer.leave(name, Reason(which, f"{advice}; fetching has failed too: {error}"))
    replayer.checkpoints.flush()
    for key in keys:
        replayer.fetched.setdefault(key, False)


def settle(replayer: Replayer) -> list[str]:
    """Count the fetched keys as imported; return a line for each reason that they had."""
    copied = LeftBehind()
    for key, is_copied in replayer.fetched.items():
        if is_copied:
            copied.add_key(replayer.spoiled.pop(key), *key)
    replayer.fetched.clear()
    return [f"fetched from the source, not replayed: {it}" for it in copied.lines()]
