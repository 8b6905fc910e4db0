"""The limits on which stored logs depend keep their values in every release.

Replicas read these limits while they apply entries. With another value, a later release would make
other rows or replies of the same log. So never change a value here: only add new limits.
"""

import re
from pathlib import Path

from eraft import limits

HEADING = "\n# --- Limits on which stored logs depend"

PINNED = {
    # Keys, values and commands
    "COUNT_LIMIT": 4_611_686_018_427_387_904,
    "KEY_SIZE_BYTES": 65_536,
    "LARGEST_VALUE_BYTES": 16_777_216,
    "VALUE_SIZE_BYTES": 8_388_608,
    "COMMAND_SIZE_BYTES": 33_554_432,
    "ENTRY_COMMAND_BYTES": 37_748_736,
    "CACHED_ROW_BYTES": 16_384,
    "PATTERN_SIZE_BYTES": 1024,
    "LCS_BYTES": 8192,
    "BITOP_BYTES": 33_554_432,
    "TOKEN_MS": 120_000,
    "TOKEN_REPLIES_BYTES": 25_165_824,
    # The pages of collections
    "PAGE_BYTES": 2048,
    "ITEM_BYTES": 600,
    "ITEM_NAME_BYTES": 512,
    "OLD_TIES_ORDERED": 1024,
    "REMOVED_AT_ONCE": 256,
    "SWEEP_ROWS": 256,
    "PLAIN_STRING_BYTES": 16_384,
    "PAGED_STRING_BYTES": 536_870_912,
    "STRING_PIECE_BYTES": 500,
    "EXPIRED_FIELDS": 128,
    # The memory and the time of a command on collections
    "GATHERED_BYTES": 1_073_741_824,
    "SMALL_CHANGE_PAGES": 1024,
    "COMMAND_STEPS": 67_108_864,
    "LOOKUP_STEPS": 4,
    "STEP_BYTES": 256,
    # Scans
    "SCAN_COUNT": 10_000,
    "SMALL_COLLECTION": 128,
    "SMALL_HASH": 512,
    "SMALL_INTEGER_SET": 512,
    "SMALL_ELEMENT_BYTES": 64,
    # Streams
    "STREAM_ENTRY_BYTES": 16_777_216,
    "STREAM_ENTRY_FIELDS": 60_000,
    "TRIM_SLACK": 100,
    "TRIM_SLACK_BYTES": 4096,
    "CONSUMER_SEEN_MS": 100,
    "CONSUMER_NAME_BYTES": 240,
    # The sizes and weights of replies
    "REPLY_SIZE_BYTES": 33_554_432,
    "ELEMENTS_REPLY_BYTES": 33_554_432,
    "REPLY_PIECE_BYTES": 8_388_608,
    "RELAY_REPLIES_BYTES": 36_700_160,
    "WRITE_REPLY_BYTES": 34_078_720,
    "BATCH_REPLY_BYTES": 1_048_576,
    "ENTRY_REPLY_BYTES": 268_435_456,
    "LARGE_REPLY_BYTES": 16_384,
    # Tickets
    "WAITED_KEYS": 1_000_000,
    "ENTRY_TICKET_BYTES": 16_777_216,
    "COUNTED_JOB_BYTES": 16_384,
    # Raft configurations
    "CONF_MEMBERS": 64,
    "CONF_CHANGES": 64,
    "CONF_CONTEXT_BYTES": 65_536,
    # The metaserver
    "META_REQUEST_BYTES": 65_536,
    "META_REQUESTS_REMEMBERED": 4096,
    "TABLE_SIZE_BYTES": 8_388_608,
    "TABLE_NODES": 128,
    "TABLE_GROUPS": 4096,
    "TABLE_REMOVED_NODES": 65_536,
    "TABLE_REMOVED_GROUPS": 65_536,
    "GROUP_REPLICAS": 7,
    "GROUP_LEAVING": 14,
    "GROUP_WEIGHT": 1_000_000,
    "NAME_CHARS": 64,
    "HOST_CHARS": 255,
    "MOVES_OPEN": 64,
    "MOVE_BUCKETS": 256,
    "MOVE_RANGES": 4096,
    "LOAD_RANGES": 1024,
    "MOVE_PAUSE_S": 600,
    "USERS": 1024,
    "USER_SIZE_BYTES": 16_384,
    "USERS_SIZE_BYTES": 1_048_576,
    "LIBRARIES": 256,
    "LIBRARIES_SIZE_BYTES": 1_048_576,
    "FUNCTION_FLAGS": 8,
    "QUEUES_NAMED": 64,
    "QUEUE_NAME_BYTES": 256,
    # Replicated objects
    "OBJECT_KEY_BYTES": 65_536,
    "OBJECT_VALUE_BYTES": 16_777_216,
    "OBJECT_RESULT_BYTES": 33_554_432,
    "OBJECT_BATCH_RESULTS_BYTES": 4_194_304,
    "OBJECT_SESSION_MS": 600_000,
}


def test_the_limits_on_which_stored_logs_depend_never_change() -> None:
    assert {name: getattr(limits, name) for name in PINNED} == PINNED


def test_exactly_the_pinned_limits_stand_under_their_heading() -> None:
    _, from_heading = Path(limits.__file__).read_text().split(HEADING)
    part, _ = from_heading.split("\n# ---", maxsplit=1)
    names = re.findall(r"^([A-Z][A-Z0-9_]*) = ", part, re.MULTILINE)
    assert sorted(names) == sorted(PINNED)
