"""The queues that operators have named, as the setting `watched-queues` has them.

    0:mail=600 3:nightly%20batch=off

Each word has a database, a percent-encoded name, and the maximum age of a job in seconds. An older
job raises an alert, unless the age is `off`. This file parses and prints the value, and
`node/monitoring/queues/` watches the queues.
"""

import re
from functools import lru_cache
from typing import Final, TypeAlias
from urllib.parse import quote_from_bytes, unquote_to_bytes

from eraft import limits
from eraft.databases import DATABASES
from eraft.metaserver.setting_values import InvalidValue

Watched: TypeAlias = dict[tuple[int, bytes], int | None]
"""The greatest age by database and name, None where a queue is to raise no alert."""

_WORD: Final = re.compile(rb"(\d{1,2}):([^=]+)=(off|[1-9]\d{0,8})")


@lru_cache(1)
def parse(value: bytes) -> Watched:
    """Return the queues in a value, which the caller must not change; raise InvalidValue."""
    found: Watched = {}
    for word in value.split():
        match = _WORD.fullmatch(word)
        if match is None or int(match[1]) >= DATABASES:
            raise InvalidValue(b"each queue must be DATABASE:NAME=SECONDS or DATABASE:NAME=off")
        name = unquote_to_bytes(match[2])
        if len(name) > limits.QUEUE_NAME_BYTES:
            raise InvalidValue(
                b"the name of a queue has at most %d bytes" % limits.QUEUE_NAME_BYTES
            )
        found[int(match[1]), name] = None if match[3] == b"off" else int(match[3])
    if len(found) > limits.QUEUES_NAMED:
        raise InvalidValue(b"at most %d queues can be named" % limits.QUEUES_NAMED)
    return found


def encode(watched: Watched) -> str:
    """Return the value for some queues."""
    return " ".join(
        f"{database}:{quote_from_bytes(name, ':{}/')}={max_age_s or 'off'}"
        for (database, name), max_age_s in sorted(watched.items())
    )


def read(value: bytes) -> bytes:
    """Return a value as CONFIG GET shows it."""
    return encode(parse(value)).encode()
