"""The reading of spoiled keys from a quiet source, so that a refused write costs nothing.

A key is read after the replay has reached an offset. It counts as copied once the replay has
reached a later offset of the source without another write to it: see `Replayer.fetched`.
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
            wanted[key[0]].append(key)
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
    replayer.fetched.update(dict.fromkeys(keys, True))  # a key that is left again loses its entry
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
            replayer.leave(key[1], Reason(which, f"{advice}; fetching has failed too: {error}"))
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
