"""The features of each version of formats and protocols, up to `types.PROTOCOL`.

Nodes of different releases work together during an upgrade, so new code must not log or send
anything that an older node would not understand. Each constant is the first protocol version that
has its feature. A cluster has the feature once it uses that version, as in `table.protocol >=
features.RELAY`. An open cluster changes its version only with `eraft upgrade finish`.
"""

from typing import Final

TRANSACTIONS: Final = 2  # transactions, scripts and idempotency tokens can be logged
FUNCTIONS: Final = 2  # FUNCTION and FCALL
COPYING_WRITES: Final = 2  # BITFIELD, BITOP, COPY, RENAME and others
LATE_EXPIRY_INDEX: Final = 2  # a key's expiry index entry may stay when its TTL is extended

COLLECTIONS: Final = 3  # the data types other than strings
RELAY: Final = 3  # the relay and the databases, which standalone mode needs
EVENTS: Final = 3  # pub/sub and keyspace notifications
LONG_SCRIPTS: Final = 3  # replicas apply the writes of a script over several turns
SCRIPT_BROADCAST: Final = 3  # SCRIPT LOAD and FLUSH reach all nodes
STAGED_ROWS: Final = 3  # a huge overlay is written to the store in steps, as STAGED rows

BARRIERS: Final = 4  # leaders tell their last event, and nodes acknowledge subscriber counts
GROUP_CONFIG: Final = 4  # groups log the protocol version and the memory budget
MEASURED_ELEMENTS: Final = 4  # `_MEASURE` is logged, and scans count the real sizes of elements
REPLY_PIECES: Final = 4  # leaders know all queues of long reads, and send replies in pieces
SCRIPT_KILL: Final = 4  # SCRIPT KILL reaches all nodes
TICKETS: Final = 4  # blocked commands are in the log, and keep what they pop until it is sent
URGENCIES: Final = 4  # nodes tell for which writes their disks have room
LINK_HEALTH: Final = 4  # nodes tell which nodes and how many leaders they reach
LEASES: Final = 4  # the setting `lease-reads`
CLAIMS: Final = 4  # nodes agree on Sentinel's master, and tell their ports for Sentinel
REDIS_7_4: Final = 4  # the commands of Redis 7.4 and some later ones; fields of hashes expire
PAGED_STRINGS: Final = 4  # SETBIT and similar commands store a large string as a tree
TRACKING: Final = 4  # leaders tell the keys that change, for the caches of clients
REPLAY: Final = 4  # `_REPLAY` is logged, and keeps leaders from removing expired keys
RELAYED_MONITORS: Final = 4  # leaders send the calls of scripts to fronts that have monitors
SHARED_COUNTS: Final = 4  # nodes announce their hits, misses and expired keys
CLIENT_BROADCAST: Final = 4  # CLIENT LIST, KILL and UNBLOCK reach all nodes
FORWARDING: Final = 4  # leaders take the proposals of programs on other nodes
KNOWN_STORES: Final = 4  # the members of a program's new cluster announce the stores they know

STREAMS_7_4: Final = 5  # groups count their lag, and note their consumers, as in Redis 7.4
SPLIT_ROWS: Final = 5  # snapshots send rows in parts; the receiving node's version decides
REPLAY_FAILURES: Final = 5  # the checkpoint of a failed `_REPLAY` tells all failed commands
SHADOW_PAGES: Final = 5  # the store may have SPILLED rows
SCRIPT_TICKETS: Final = 5  # `_TAKE` is logged: the pop of a script can have a ticket
WATCHED_QUEUES: Final = 5  # the setting `watched-queues`
FENCES: Final = 5  # `_REPLAY` can fence a database for a restore
FLUSH_SENDERS: Final = 5  # a logged flush names its user and address
ARCHIVES: Final = 5  # the first release with an archiver knows this version

WEIGHED_REPLIES: Final = 6  # replicas begin no command once the room for replies is used
SCHEDULE_TICKETS: Final = 6  # schedules take tickets by default; `_TAKE` has ZREMRANGEBYSCORE
CACHES: Final = 6  # the setting `cache-databases`: `_DISCARD` is logged, and nodes count evictions
MASTER_NAMES: Final = 6  # nodes announce the names by which clients know the master
LEADER_ZONES: Final = 6  # the setting `leader-zones`
SENTINEL_SETTINGS: Final = 6  # the settings `sentinel-names` and `sentinel-login`
ARCHIVED_REPLICAS: Final = 6  # an archive names the replicas that were read
SCANNED_SCORES: Final = 6  # ZSCAN prints scores as Redis 7.4 does; a token may cache that text
SHARED_NOTES: Final = 6  # nodes tell of Celery's notes for jobs that others have delivered

COUNTED_RETURNS: Final = 7  # groups see Celery's notes, count returns, and set jobs aside
DRAINS: Final = 7  # the table has the drained machines, and the replicas that groups lack
ZONE_CHOICES: Final = 7  # `leader-zones` can have several choices
DATABASE_SIZES: Final = 7  # the setting `database-sizes`; nodes announce the used bytes
READ_WITNESSES: Final = 7  # a front sends the term of its replica with its reads
VALUE_TRANSACTIONS: Final = 7  # `_EXEC_VALUE` is logged: a transaction that returns one value

ORDERED_TIES: Final = 8  # long members of sorted sets are in the order of all their bytes
REFUSAL_CODES: Final = 8  # tokens keep the codes REFUSED and BUG; OBJECT IDLETIME is refused
REPLAY_ENDS_POPS: Final = 8  # `_REPLAY` refuses the pops that wait in its database
