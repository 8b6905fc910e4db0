"""The limits and timeouts that users can meet, or that several modules share.

Other limits are constants of their module. For a setting, the value here is the default. A limit
that follows from others is computed, unless logs depend on it. The end of this file asserts the
other relations.
"""

KIB = 1024
MIB = 1024 * KIB

COUNT_LIMIT = 1 << 62  # max version, id or row count: the next numbers still fit their fields

# From a value to an entry: each fits the next
LARGEST_VALUE_BYTES = 16 * MIB  # default and max of `value_size_bytes`
COMMAND_SIZE_BYTES = 2 * LARGEST_VALUE_BYTES
TRANSACTION_BYTES = COMMAND_SIZE_BYTES + 64 * KIB  # encoded; Celery sets and publishes a value
ENTRY_COMMAND_BYTES = COMMAND_SIZE_BYTES + 4 * MIB  # in the form that the log has
ENTRY_TARGET_BYTES = 1 * MIB
ENTRY_SIZE_BYTES = ENTRY_COMMAND_BYTES + 4 * ENTRY_TARGET_BYTES  # with the commands before it

# Clients
VALUE_SIZE_BYTES = 8 * MIB  # that RESTORE makes, and APPEND before protocol 4. Logs depend on it
DISCARDED_VALUE_BYTES = 512 * MIB  # a larger argument is a protocol error, as in Redis
DISCARDED_ARGS = 2**31 - 1  # more arguments are a protocol error
KEY_SIZE_BYTES = 64 * KIB
COMMAND_KEYS = 128 * 1024  # of one command: they are parsed and checked in one turn
COMMAND_ARGS = 2 * COMMAND_KEYS + 64 * 1024  # an MSET of so many keys, and more
TRANSACTION_COMMANDS = 128 * 1024
ONE_TURN_COMMANDS = 16 * 1024  # writes of a script that replicas apply in one turn: protocol 2
SCRIPTS = 1000  # in a node's script cache, with at most SCRIPTS_BYTES of text together
SCRIPTS_BYTES = 16 * MIB
SCRIPT_BROADCAST_S = 0.5  # SCRIPT LOAD and FLUSH wait this long for the other nodes
PART_WORK_BYTES = 8 * KIB  # of reading and answering a command of a transaction on a write set
FAST_CALLS_BYTES = 1 * MIB  # of work by compiled handlers between two looks at a script's limits
WRITE_SET_BYTES = 256 * MIB  # of changed rows, beyond which no further command is executed
TRANSACTION_WORK_BYTES = 72 * MIB  # cost of a transaction or script in one turn: copies, or an LCS
WATCHED_KEYS = 16 * 1024  # of a connection: EXEC looks at all of them in one turn
WATCHED_BYTES = 4 * MIB  # of their names
FAST_WATCHED_KEYS = 16  # With more keys, a WATCH and its transaction take the slow path.
ABSENT_KEYS = 64 * 1024  # of watched keys that do not exist, for which a replica notes deletions
TOKEN_BYTES = 128  # of an idempotency token
TOKEN_MS = 120_000  # TTL of an idempotency token and its cached reply, on all replicas alike
TOKEN_REPLIES_BYTES = 24 * MIB  # of the cached replies of an entry, or of a single list
LCS_BYTES = 8 * KIB  # of the two values that it compares: takes up to 30 ms
BITOP_BYTES = 32 * MIB  # of its plain input: takes 40 ms. Logs depend on it: never change it
BITFIELD_OPERATIONS = 1024  # of one command: take up to 10 ms
SERVER_COMMAND_ARGS = 1024  # of a server command
REPLY_SIZE_BYTES = 32 * MIB  # of a reply that is made at once; a long read may always have as much
ENCODED_AT_ONCE_BYTES = 256 * KIB  # of the reply to a long read: takes up to 10 ms
REPLY_SLICE_BYTES = 1 * MIB  # of the reply to a long read, that is relayed or sent in a turn
RESERVED_REPLY_BYTES = 4 * MIB  # for the unanswered writes of a connection; further ones wait
READS_BEFORE_WRITE = 64  # in a pipeline, that share its entry; more ask for a read index
INLINE_SIZE_BYTES = 64 * KIB
CLIENT_CONNECTIONS = 12_000
CLIENT_OUTPUT_BYTES = 2 * REPLY_SIZE_BYTES  # unread by a client, or CLIENT_MEMORY_BYTES if more
CLIENT_MEMORY_BYTES = 512 * MIB  # of all connections: incomplete commands and unread replies
CLIENT_STALLED_S = 10.0  # that a client may neither send nor read while others wait for its memory
OWN_PAGES_BYTES = 4 * MIB  # freed blocks of memory from this size on return to the machine at once
HEAP_TRIM_S = 30.0  # after which the free pages of the heap return to the machine
HEAP_TRIM_LOAD = 0.05  # if the event loop was busy for less than this share of that time
UNCOUNTED_BYTES = 4 * KIB  # of a connection's memory: up to this size it is not counted
REPLY_PIECE_BYTES = 8 * MIB
CLIENT_PENDING_REPLIES = 16 * 1024  # pending replies of a connection; with more, its input waits
LINGERING = 128  # connections that have ended, until their clients have read the last reply
LINGER_S = 60.0
LINGER_BYTES = 1024 * MIB  # that a client may still send meanwhile
HALF_CLOSED_S = 10.0  # without a reply, after which a client that sends no more counts as gone
RESET_INPUT_S = 60.0  # for which the received commands of a client that is gone are still executed
UNANSWERED_BYTES = 64 * KIB  # of a connection's reads; with more, it waits for their replies
RECEIVE_BUFFER_BYTES = 256 * KIB
SOCKETS_AT_ONCE = 1024  # client sockets that are read in one round of the event loop
IO_THREAD_BATCH = 4  # clients with replies at one moment, from which on the I/O thread sends them
IO_THREAD_SENDS = 1024  # in the queue of the I/O thread; the event loop makes further ones
IO_THREAD_SEND_BYTES = 16 * KIB  # of one of these; the event loop makes larger ones
IO_THREAD_CPUS = 2  # for each node, from which on `io_thread` is on by default
SCAN_COUNT = 10_000
OPEN_SCANS = 4096  # cursors of SCAN for which a node in cluster mode remembers the groups
CONFIG_PATTERNS = 64
CONFIG_PATTERNS_BYTES = 4 * KIB  # of all patterns in one CONFIG GET
PATTERN_SIZE_BYTES = 1 * KIB
CLIENT_NAME_BYTES = 256  # of each of a connection's three names, which are not counted as memory

# Collections. Logs depend on all up to CONSUMER_NAME_BYTES: never change them
PAGE_BYTES = 2 * KIB  # of a tree: a larger page is split
ITEM_BYTES = 600  # of an item in a page: the value of a larger one gets a row of its own
ITEM_NAME_BYTES = 512  # a longer name is cut off, and ends with its SHA-256
REMOVED_AT_ONCE = 256  # adjacent elements; the pages of more become garbage
SWEEP_ROWS = 256  # that one `_SWEEP` deletes: takes 2 ms
ELEMENTS_REPLY_BYTES = 32 * MIB  # of the elements in the reply to one command
GATHERED_BYTES = 1024 * MIB  # the memory budget of a group whose log has none
SMALL_CHANGE_PAGES = 1024  # that any command may change; no compiled handler changes more
COMMAND_STEPS = 64 * 1024 * 1024  # of a command that combines, sorts or copies: take about a minute
LOOKUP_STEPS = 4  # of an element that is looked up or kept; one that is only read takes 1
STEP_BYTES = 256  # of an element, that count as a further step
TRIM_SLACK = 100  # entries too many, from which a stream is trimmed with `~`
TRIM_SLACK_BYTES = 4 * KIB  # or fewer of this size together
PLAIN_STRING_BYTES = 16 * KIB  # a larger string becomes paged when a part of it is changed
PAGED_STRING_BYTES = 512 * MIB
STRING_PIECE_BYTES = 500  # of a paged string: four pieces fill a page
EXPIRED_FIELDS = 128  # that one entry removes from hashes: takes 3 ms
SMALL_ELEMENT_BYTES = 64  # with a larger field, value or member, no scan returns all at once
STREAM_ENTRY_BYTES = 16 * MIB  # of the fields and values of one entry, in RESP
STREAM_ENTRY_FIELDS = 60_000
CONSUMER_SEEN_MS = 100  # a consumer that gets nothing is noted this often, so that few rows change
CONSUMER_NAME_BYTES = 240  # of a group's or a consumer's name
SWEPT_ROWS = 1024  # of garbage in a tick
SWEPT_PER_PAGE = 2  # further rows, for each page that was added
SMALL_COLLECTION = 128  # elements, which one call of ZSCAN returns, as in Redis
SMALL_HASH = 512  # fields, which one call of HSCAN returns
SMALL_INTEGER_SET = 512  # integers, which one call of SSCAN returns, in order
LONG_READS = 4  # at a time in a group; each has a thread and a snapshot of the store
TRIAL_SLICES = 32  # for a read that finds all runners busy: none of moderate length waits
SORTED_AT_ONCE = 4 * 1024  # elements: takes 3 ms

# Weights of replies, by `reply_codec.weight`. Logs depend on them: never change them
WRITE_REPLY_BYTES = ELEMENTS_REPLY_BYTES + MIB // 2  # of one write, unless it is less when encoded
BATCH_REPLY_BYTES = 1 * MIB  # of a relayed batch, behind which its next command does not begin
ENTRY_REPLY_BYTES = 256 * MIB  # of an entry's large replies, behind which it returns no more values
LARGE_REPLY_BYTES = 16 * KIB  # only heavier ones count for an entry

# The relay
RELAY_BATCH_BYTES = ENTRY_TARGET_BYTES  # of the commands in a batch, and one more
RELAY_COMMAND_BYTES = RELAY_BATCH_BYTES // 4096  # that a fast-path command counts besides its size
RELAY_CHECKED_ARGS = 2 * 1024  # of a batch, that the leader checks in Python: takes 10 ms
RELAY_COUNTED_MESSAGES = 8  # of a transaction; with more, the leader counts their receivers
RELAY_INSPECTIONS = 1024  # of a batch: they take the leader 10 ms
RELAY_RESERVED_BYTES = 16 * MIB  # of estimated replies, up to which a leader logs a batch
RELAY_REPLIES_BYTES = ENTRY_COMMAND_BYTES - MIB  # of a batch's replies and writes
RELAY_BUSY_S = 0.3  # after which a leader tells that it is still at work on a batch
RELAY_SILENT_S = 1.0  # without any answer, after which a batch is sent again
RELAY_LONG_QUEUES = 32  # for the long reads of a database: so many clients need not share one
WATCH_SEARCH_BYTES = 16 * MIB  # of entries, in which a new leader looks for a watched key

# Blocking commands
WAIT_KEYS = 4096  # that one command waits for: the leader looks at all of them in one turn
WAITED_KEYS = 1_000_000  # of the blocked clients of a node, or of a group; logs depend on it
WAIT_CHECKS = 16  # consumer groups with waiters at which a leader looks in a tick
TICKET_CALL_BYTES = 1 * MIB  # of a blocking command
ENTRY_TICKET_BYTES = 16 * MIB  # of replies that an entry puts into tickets; logs depend on it
TICKET_GRACE_S = 0.5  # from a reply to its confirmation, unless the client pops again before
TICKET_STALL_S = 3.75  # from a reply, after which its worker may have timed out, with any patience
TICKET_UNACKNOWLEDGED_S = 10.0  # without progress of a reply, after which its connection is reset
# A held task of Celery returns if it has no note after so long. The time is generous, because a
# worker whose note goes to a frozen node waits for about a dozen timeouts of 70 s.
TICKET_NOTE_S = 900.0
# The return of a job that its worker did not finish reading counts only from this size on. Logs
# depend on it.
COUNTED_JOB_BYTES = 16 * KIB
TICKET_HEARTBEAT_S = 1.0  # between the messages of a front that has tickets at another node
EVICT_WAITING_S = 3.0  # of silence, after which the tickets of a front wait no longer
TICKET_LEASE_S = 8.0  # from a message that was answered, in which a front may send popped elements
EVICT_FILLED_S = 10.0  # of silence, after which the elements in the tickets of a front return
EVICT_LASTING_S = 600.0  # of silence, after which a move that was not undone loses its reply

# Pub/sub
SUBSCRIPTIONS_BYTES = 256 * MIB  # of a node; each takes 440 bytes and its name
SUBSCRIBED_PATTERNS = 10_000  # different ones on a node
SUBSCRIBED_AT_ONCE = 512  # names of a command in one turn: takes 3 ms
SUBSCRIBER_OUTPUT_BYTES = 32 * MIB  # default of client-output-buffer-limit pubsub: the hard limit
SUBSCRIBER_SOFT_BYTES = 8 * MIB  # the soft limit
SUBSCRIBER_SOFT_S = 60
SUBSCRIBER_MEMORY_SHARE = 3 / 8  # of CLIENT_MEMORY_BYTES
EVENT_RINGS_BYTES = 64 * MIB  # of all replicas of a node
EVENT_RING_S = 75.0
EVENTS_FRAME_BYTES = 1 * MIB  # or the events of one entry
EVENTS_PROGRESS_S = 0.25  # within which a request is answered, even without events
FOLLOW_AGAIN_S = 0.5  # without an answer, after which a request is repeated
FOLLOW_BACKOFF_S = 2.0  # up to which that time doubles
COUNTS_WAIT_S = 1.5  # for a node to acknowledge subscriber counts; then replies leave without it
SUBSCRIBER_COUNTS_BYTES = 64 * MIB  # of other nodes; further names are not counted
DELIVERY_WORK_BYTES = 8 * MIB  # in a turn
PUSH_WORK_BYTES = 128  # of a message for each of its subscribers
RECEIVERS_WORK_BYTES = 1 * MIB  # of the patterns that are matched for the reply to PUBLISH
DELIVERY_LATE_S = 1.0  # of delivery without a pause, after which expensive patterns are looked for
WASTED_MATCH_BYTES = 512 * MIB  # of failed matches in that time: the costliest subscriber ends

# Keyspace notifications and MONITOR
ENTRY_NOTIFICATION_BYTES = 16 * MIB  # of one entry; each takes its key and about 10 bytes
PROPAGATION_S = 2.0  # for which a setting of the cluster waits for a node that lacks it
MONITOR_QUEUE_BYTES = 32 * MIB  # of commands without a line yet; beyond it all monitors end
TRACKED_KEYS = 1_000_000  # default of tracking-table-max-keys; the oldest are invalidated
TRACKED_BYTES = 128 * MIB  # of these keys on a node; each takes 424 bytes and its name
TRACKED_AT_ONCE_BYTES = 4 * MIB  # of them for one command; if it reads more, they are invalidated
TRACKED_PREFIXES = 10_000  # different ones on a node
CLIENT_PREFIXES = 256  # of one tracking client
PREFIX_BYTES = 256  # of each
TRACK_AGAIN_S = 0.25  # after which a node asks each leader to go on telling changes
TRACKING_SILENT_S = 1.5  # without an answer, after which the node invalidates everything
TRACKING_CHANGES_BYTES = 1 * MIB  # of the keys that a group changes in a turn; more count as all

# Scripts
SCRIPT_INSTRUCTIONS = 50_000_000  # on most machines, the time ends first
SCRIPT_TIME_S = 0.08  # of CPU time; the last step may take some milliseconds more
SCRIPT_COMPILE_S = 0.02  # of that, as a script may have to be compiled again before it runs
TURN_SCRIPTS_S = 0.01  # of CPU time, after which the other scripts wait for the next turn
BACKLOG_BATCHES = 4  # Short requests overtake scripts that would fill so many more batches.
TRANSACTION_SCRIPTS = 1000
TRANSACTION_SCRIPTS_S = 0.1  # of CPU time, for all of them
SCRIPT_MEMORY_BYTES = 16 * MIB  # of Lua's whole heap: interning more strings can take seconds
SCRIPT_VARARG_EDITS = 2000  # jumps and uses of `...` in the functions that bytecode.py rewrites
SCRIPT_LOADED_BYTES = 512 * KIB  # of bytecode from one `loadstring`: nothing interrupts its rewrite
SCRIPT_PATTERN_STEPS = 100_000  # of a search in Lua's own matcher, which nothing can stop
SCRIPT_REPLY_ITEMS = 100_000  # of the reply to a command
SCRIPT_REPLY_DEPTH = 100  # of nested tables in the reply of a script
SCRIPT_LOG_LINES = 16
SCRIPT_LOG_LINE_BYTES = 1 * KIB
STOPS_REPORTED = 3  # of scripts on one key, from which an operator is told
STOP_REMEMBERED_S = 120.0  # without a further one, after which they are forgotten
STOPPED_KEYS = 32  # for which a node counts them
LONG_SCRIPT_S = 5.0  # of CPU time
WRITE_TIME_S = 100e-6  # that a long script gets besides for each of its writes
COMMAND_TIME_SHARE = 1 / 20  # of the time in commands without a compiled handler counts for that
LONG_SLICE_S = 0.01  # of CPU time, after which a long script yields
LONG_SCRIPT_MEMORY_BYTES = 64 * MIB  # nothing interrupts the collection of this much
LONG_SCRIPT_REPLY_ITEMS = 500_000  # more do not fit into that memory

# Timeouts that a client notices
HOLD_NO_LEADER_S = 1.5
HOLD_LONGEST_S = 3.75  # with slow elections
ANSWER_DEADLINE_S = 2.5
PATIENCE_S = 60  # max of `patience_s`, which postpones these times and the dismissal of clients
TOKEN_PATIENCE_S = 40.0  # of a connection that sends idempotency tokens
FREEZE_S = 10.0  # that a node may stand still, before it distrusts the tokens of its connections
OVERLOAD_S = 20.0  # for which no deadline passes while a leader waits for a slow majority
LEAD_STALE_S = 3.0
CUT_OFF_LEADER_S = 15.0  # without any leader, after which even a node with a majority is cut off
CUT_OFF_TICKS = 5  # of further silence: a node that was paused first reads what has arrived
LINK_SILENT_S = 2.0  # without an announcement, after which the link to a node counts as broken
LINK_COMPARED_S = 0.5  # for which another node has fewer broken links, until it gets the groups
LINK_MENDED_S = 1.5  # for which a mended link is still announced as broken
LOST_LEADER_S = 2.25  # without a leader that other nodes reach, after which clients are sent away
SENTINEL_CLAIM_S = 1.0  # without a claim, for which a node keeps its own choice of the master
SENTINEL_SUBSCRIPTIONS = 128  # of a connection to the sentinel port
SENTINEL_NAMES = 64  # of the master, under which a switch is published
SENTINEL_REPEAT_S = 5.0  # between the events of a master, while other nodes may have another one
STRANGER_SHARE = (
    0.25  # of connections and patterns, for the sentinel port's clients without a login
)
STRANGER_SUBSCRIPTIONS = 16  # of such a client, each of at most NAME_CHARS
SETTING_NAMES = 16  # in `leader-zones`, and in `sentinel-names`
PAUSE_S = 2 * 3600  # max duration of CLIENT PAUSE
DISK_BUSY_S = 0.5  # min stall before a node counts as ill: elections can be faster than disks
LEADERLESS_S = 3.0  # min time before a group can be recovered: it may elect a leader

# Proposals and the log
BATCH_LINGER_S = 0.002  # linger between two entries or read index rounds while others are in flight
APPLY_DELAY_S = 0.010  # by a follower for which nobody waits
APPLY_AT_ONCE_BYTES = 64 * KIB  # in an append, for which a follower has a turn
BATCH_COMMIT_S = 0.010  # if commits take longer, the next entries do not linger
LOG_TAIL_BYTES = 64 * MIB
APPEND_SIZE_BYTES = ENTRY_TARGET_BYTES
APPENDS_IN_FLIGHT = 2
APPEND_BYTES_IN_FLIGHT = 4 * MIB
UNCOMMITTED_BYTES = 64 * MIB
UNAPPLIED_BYTES = 2 * ENTRY_TARGET_BYTES  # of a leader's entries: the next write waits for them
CONF_MEMBERS = 64
CONF_CHANGES = 64
CONF_CONTEXT_BYTES = 64 * KIB
SEGMENT_SIZE_BYTES = 64 * MIB
LOG_RETENTION_BYTES = 1024 * MIB
GARBAGE_BYTES = 8 * MIB  # of deleted rows, below which no compaction is made
THROTTLE_S = 2.0  # for which a node with a nearly full disk applies nothing, to compact first
UNRETAINED_SEGMENTS = 4  # a spare one, one in preparation, and two that wait to be reused

# Full disks; node/disk/disk_budget.py has the marks
FREE_DISK_BYTES = 256 * MIB
LARGE_DISK_BYTES = 8192 * MIB  # on a smaller one, log, write buffers and reserve are smaller too
SMALL_DISK_BYTES = 512 * MIB  # on a smaller one, a few large writes can pass all marks at once
SMALL_WRITE_BYTES = 1 * KIB  # of a command that is refused later than pushes are
STORE_STALL_S = 10.0  # for which the store takes no rows, until that is an ailment

# Slow disks
SLOW_SYNC_S = 0.1  # from here on, a sync of the log counts as slow
SLOW_DISK_S = 2.0  # of such syncs, after which a node warns and transfers its leaderships
SLOW_SYNC_KEPT_S = 30.0  # for which an idle node still takes its disk for slow
LONGEST_SYNC_S = 5.0  # to which election timeouts adapt

# Hosts with their own state machine
HOSTED_PAYLOAD_BYTES = COMMAND_SIZE_BYTES
HOSTED_RETRY_S = 5.0  # a member's reads and forwarded proposals outlast a few elections

# Snapshots
SNAPSHOT_CHUNK_BYTES = 256 * KIB
SNAPSHOT_CHUNK_LIMIT_BYTES = ENTRY_SIZE_BYTES  # a row that exceeds it is sent in parts
SNAPSHOT_WINDOW_BYTES = 4 * SNAPSHOT_CHUNK_BYTES  # sent and not acknowledged by the receiver
SNAPSHOT_BYTES_PER_S = 32 * MIB

# Moving buckets between groups
MOVE_PAGE_BYTES = 512 * KIB  # read by the source in a turn, or a single larger row
MOVE_PAGE_ROWS = 512
MOVE_CHUNK_BYTES = 96 * KIB  # of an entry: larger ones would delay the writes of clients
MOVE_FREEZE_BYTES = 256 * KIB  # in the last pass before the source stops serving
MOVE_PASSES = 8  # after each further one, twice as much may be left when the source stops serving
MOVE_ASK_AGAIN_S = 0.5
MOVE_TELL_AGAIN_S = 0.2
MOVES_REMEMBERED = 64  # by the leader of their source, for STATUS

# Peers
PEER_FRAME_TARGET_BYTES = 4 * MIB
PEER_FRAME_BYTES = ENTRY_SIZE_BYTES + 2 * PEER_FRAME_TARGET_BYTES
SHARED_ENTRIES_BYTES = 256 * KIB  # from here on not copied into frames: a copy is expensive
MESSAGE_HEADER_BYTES = 128
PEER_OUTPUT_BYTES = 64 * MIB
PEER_BULK_BYTES = 256 * KIB
CHANNELS_FRAME_BYTES = PEER_BULK_BYTES // 2  # of subscriber counts: a bulk frame could be overtaken
CHANGES_FRAME_BYTES = PEER_BULK_BYTES // 2  # of changed keys, for the same reason
PEER_HANDSHAKE_BYTES = 16 * KIB
PEER_HANDSHAKE_S = 2.0
UNKNOWN_PEERS = 64  # connections that have not finished their handshake
REFUSALS_LOGGED = 1024  # different ones within `REFUSALS_AGAIN_S`
REFUSALS_AGAIN_S = 3600.0  # until the same refusal is logged again

# TLS, new connections and the admin port
HANDSHAKES_AT_ONCE = 64  # per port, except client ports; a further connection ends the oldest
TLS_READ_BYTES = 16 * KIB  # at a time; for as much, OpenSSL keeps memory for each client
TLS_BATCH_BYTES = 64 * KIB  # received or sent in one call, for a client
TLS_ROUND_BYTES = 1 * MIB  # decrypted in one round of the event loop, in equal shares
TLS_HANDSHAKE_S = 10.0
CERTIFICATE_WARN_S = 14 * 86400.0  # before a certificate expires
CA_WARN_S = 30 * 86400.0  # before its CA expires
CERTIFICATE_WARN_SHARE = 0.25  # of a lifetime, if that is less; most issuers renew at a third
ACCEPTED_AT_ONCE = 8  # new connections to a port in one round of the event loop
CLIENTS_ACCEPTED_AT_ONCE = 64  # the kernel drops those that wait; they try again a second later
CLIENTS_BEGUN_AT_ONCE = 8  # of these are served from that round on
ADMIN_CONNECTIONS = 64

# The HTTP port
WEB_CONNECTIONS = 64
WEB_HEAD_BYTES = 16 * KIB  # of a request
WEB_REQUEST_S = 10.0  # for the first request of a connection, and the rest of a later one
METRICS_S = 0.5  # for which the metrics are cached
METRICS_GROUPS = 512  # with more of them on a node, /metrics has only their sums

# The config table
TABLE_SIZE_BYTES = 8 * MIB
ADMIN_COMMAND_BYTES = TABLE_SIZE_BYTES + MIB
TABLE_NODES = 128  # every node has PEER_LINKS connections with every other one
TABLE_GROUPS = 4 * 1024
TABLE_REMOVED_NODES = 64 * 1024
TABLE_REMOVED_GROUPS = 64 * 1024
MOVES_OPEN = 64  # at the same time, in the whole cluster
GROUP_MOVES = 32  # at the same time from one group, and to one; with long ranges only two
MOVE_BUCKETS = 256  # of one move: larger ranges of buckets take several moves
MOVE_RANGES = 4 * 1024  # of buckets in one request of an operator
LOAD_RANGES = 1024  # of buckets, for which an operator's request gives statistics
GROUP_REPLICAS = 7
GROUP_LEAVING = 2 * GROUP_REPLICAS  # all others after a recovery, and again after a second one
# A machine has to be up for so long before it gets the replicas that groups lack since a drain.
REPLENISH_AFTER_S = 30.0
GROUP_WEIGHT = 1_000_000
NAME_CHARS = 64
HOST_CHARS = 255
HISTORY_VERSIONS = 32  # in one answer, because the metaserver has to read them all
MOVE_PAUSE_S = 600  # for which one META HOLD can pause moves
META_REQUEST_BYTES = 64 * KIB
META_REQUESTS_REMEMBERED = 4 * 1024

# Machines
MACHINE_NODES = 16  # on each
NODE_BYTES = 128 * MIB  # of a node's memory, without CLIENT_MEMORY_BYTES
MACHINE_REPORT_BYTES = 1 * MIB
MACHINE_CONNECTIONS = 64
MACHINE_ASK_S = 5.0

# History of the cluster's last hour
HISTORY_POINT_S = 10.0
HISTORY_POINTS = 360

# The console
CONSOLE_VERSIONS = 20  # of the config table
CONSOLE_EVENTS = 50  # problems that have ended
LONGEST_KNOWN = 64  # collections of each database and type
LONGEST_SHOWN = 5  # of those, by each node
KEYS_REPORTED = 260  # by each node, of queues and those; earlier releases accept no more
USAGE_SAMPLE_S = 2.0  # between two samples of queues, databases and the disk
DISK_FILLS_S = 4 * 3600  # a disk that will be full sooner needs an operator
REPORT_TEXTS = 64  # problems in the report of a node
REPORT_TEXT_CHARS = 300  # of each
MOVE_HANGS_S = 60.0  # without any progress, until somebody should look at a move

# The sizes of databases
MIN_DATABASE_BYTES = 16 * MIB  # the least size; the writes in flight are then a small part of it
EVICTION_WAIT_S = 1.0  # A cache refuses the writes that would wait longer for its evictions.
REFUSABLE_COMMANDS = 256  # A full database examines each write, so it takes so many of a batch.
CACHE_EXCESS = 1.25  # times its size, from which a cache is reported
QUOTA_WARNED_SHARE = 0.8  # of a quota, from which its database is reported; so in alerts.yml
REFUSAL_SHOWN_S = 60.0  # for which a database counts as refusing after its last refusal
CACHE_QUEUES = 1024  # in one cache, from which it spares all strings

# Job queues
QUEUES_WATCHED = 128  # in each group; a node with more in all stretches USAGE_SAMPLE_S
QUEUES_NAMED = 64  # by operators, in the cluster
QUEUES_REPORTED = 512  # by each node
QUEUES_REGISTERED = 256  # that are read from a library's registry
QUEUES_OMITTED = 4096  # that each group samples in turn, and watches once they matter more
QUEUES_OMITTED_BYTES = 1 * MIB  # their number times the size of an overlong key that joins them
KEYS_MATCHED = 1024  # for each pattern of a library, until a sample looks at them
KEYS_EXAMINED = 64  # of those, of awaited keys and of omitted queues, in each sample of a group
QUEUE_GROUPS = 8  # consumer groups of a stream that the record of its key has
QUEUE_WORKERS = 128  # whose state is read
QUEUE_UNACKED = 1024  # tasks of Celery, or working lists of Sidekiq, that are read in a database
QUEUE_NAME_BYTES = 256  # of the name or key of a queue; longer names of collections are cut
QUEUE_TITLE_CHARS = 60  # of those, in the text of a problem
QUEUE_STUCK_S = 60.0  # without a sign of a worker; those of BullMQ can be silent for 30 s
QUEUE_MAX_AGE_S = 600  # of a job, unless an operator has named its queue
QUEUE_KEPT_S = 86400.0  # after its last job or worker, unless it is named or registered
QUEUE_REPORT_S = 15.0  # for which the figures of a former leader bridge an election
DEAD_LISTS_KNOWN = 1024  # in each group; further ones are found when these are gone
DEAD_LISTS_REPORTED = 256  # by each node; the jobs of further ones are only counted
DEAD_RECORDS = 128  # that are read for the reasons of a dead list
JOBS_SHOWN = 50  # on one page
JOBS_SEARCHED = 1000  # in one step of a search
JOBS_SEARCHED_BYTES = 4 * MIB  # the same
JOB_SEARCH_TEXT_BYTES = 1 * KIB
JOB_SHOWN_BYTES = 4 * KIB
JOB_PARSED_BYTES = 1 * MIB  # of JSON

# Slow commands
SLOW_COMMAND_S = 0.1
SLOW_COMMANDS = 128  # default of slowlog-max-len
SLOW_COMMANDS_MAX = 10_000  # max of slowlog-max-len
SLOW_ARGS = 32  # of a command in the SLOWLOG
SLOW_ARG_BYTES = 128

# Backups and imports
COPY_CHUNK_BYTES = 256 * KIB  # of commands in an answer; a larger one comes alone
RDB_WINDOW_BYTES = 1 * MIB  # of an RDB file in memory, or one larger string
RDB_BLOCK_BYTES = 64 * MIB  # of a listpack in such a file: a larger one is not read
FLUSH_SENDER_BYTES = 256  # of the user, the address and the name with which a flush is logged
ARCHIVE_FETCH_BYTES = 1 * MIB  # of entries in an answer to LOG; a larger one comes alone
ARCHIVE_OBJECT_BYTES = 16 * MIB  # of entries, at which a log object is written before its second
ARCHIVE_PIECE_BYTES = 4 * MIB  # of a base in one object
ARCHIVE_SPOOL_BYTES = 1024 * MIB  # of objects that wait for the store
ARCHIVE_REPLAYED_BYTES = (
    1024 * MIB
)  # of a group's entries, below which their size calls for no base
ARCHIVE_READS_AHEAD = 16  # objects
ARCHIVE_LAG_S = 30  # from which the status and the console warn
ARCHIVER_SILENT_S = 10  # after which a node takes the archiver for stopped
ARCHIVE_GAP_SHOWN_S = 3600  # for which they tell of a gap
ADMIN_REPLY_BYTES = 64 * MIB
REPLAY_COMMANDS = 1024  # of one ERAFT.REPLAY: their checks take 20 ms

# Users
USERS = 1024
USER_SIZE_BYTES = 16 * KIB  # their rules, in the form in which the metaserver keeps them
USERS_SIZE_BYTES = 1 * MIB  # of all users together
LIBRARIES_SIZE_BYTES = 1 * MIB  # of all libraries of functions, as the metaserver keeps them
LIBRARIES = 256
FUNCTION_FLAGS = 8
DENIALS = 128  # refusals that ACL LOG shows
DENIAL_S = 60.0  # equal refusals within this time are one
DENIAL_BYTES = 256  # of the names in it
ANONYMOUS_VALUE_BYTES = 16 * KIB  # of a client that has not authenticated yet
ANONYMOUS_ARGS = 10

# Files and sockets that a process has open beside those of its clients
DATABASE_FILES = 256
PEER_LINKS = 4  # two kinds of connections, dialled by either node
OWN_FILES = 64
RESERVED_FILES = (
    DATABASE_FILES
    + OWN_FILES
    + LINGERING
    + PEER_LINKS * TABLE_NODES
    + UNKNOWN_PEERS
    + ADMIN_CONNECTIONS
    + WEB_CONNECTIONS
    + 3 * HANDSHAKES_AT_ONCE
)

# Clocks
TICK_S = 0.05
ELECTION_TICKS = 10
HEARTBEAT_TICKS = 2
LEASE_S = 0.3  # from the sending of a heartbeat, in which a leader may read without a quorum
LEASE_PROMISE_S = 0.45  # from its arrival, in which a replica does not vote; peers rely on it
CLOCKS_AGREE_MS = 1000  # difference between wall clocks that are still trusted
CLOCK_OFF_MS = 5000  # between a group's clock and the wall clocks, from which a node warns
LEADS_INTERVAL_S = 1.0
ZONE_STEADY_S = 60.0  # without a failure, after which a node in `leader-zones` is preferred again
ZONE_CONTACT_S = 3.0  # in which a node that starts or returns hears from all sound nodes
ZONE_RETRY_S = 10.0  # after which a replica in `leader-zones` is asked again to take over
BALANCE_INTERVAL_S = 10.0  # a node transfers the leadership of at most one group in this time
STOP_TRANSFER_S = 2.0  # a stop waits this long for leadership transfers and for pipelines
STOP_UNREAD_S = 2.0  # and this long for clients that read none of their last replies
STOP_S = 8.0  # for all of that, and for the replies to the commands that it has executed or sent on
SHUT_DOWN_S = 10.0  # after that, a stop waits this long for the disk

# Work per turn of the event loop
ACL_KEYS_BYTES = MIB  # of a command's keys, to match against the ACL patterns of a user
KEYS_LOADED = 512  # at a time into the index of a replica, after a start
ROWS_FETCHED_BYTES = 1 * MIB  # copied from the store at a time, or a single larger row
MIN_CACHE_BYTES = 48 * MIB  # of `cache_bytes`
MAX_CACHE_BYTES = 1024 * 1024 * MIB
CACHE_SHARE = 1 / 4  # of a node's spare memory; the kernel caches files too
BUDGET_SHARE = 1 / 3  # of a node's memory, and of its spare disk space: large writes are staged
MIN_BUDGET_BYTES = 16 * MIB  # below which a full disk does not push the memory budget
CACHE_SEGMENT_BYTES = 128 * KIB  # of the row cache, evicted at a time: takes less than 1 ms
CACHE_TABLE_BYTES = 4 * MIB  # of the row cache for each of its hash tables, which grow one by one
CACHE_DELETED_RANGES = 256  # with which a cached row is compared: takes as long as to read it anew
CACHED_ROW_BYTES = 16 * KIB
WRITE_BEHIND_TICKS = 40  # that rows wait for a larger batch, in which each costs less
WRITE_TICK_ROWS = 1024  # from here on a tick writes them, and no other replica's: takes 2 ms
WRITE_MEANWHILE_ROWS = 8 * 1024  # if so many come between two ticks: takes 10 ms
WRITE_MEANWHILE_BYTES = 2 * MIB
WRITE_BEHIND_ROWS = 16 * 1024
WRITE_BEHIND_BYTES = 8 * MIB
OVERLAY_ROWS = 64 * 1024  # in one batch they block the event loop for 0.15 s
OVERLAY_BYTES = 64 * MIB
STAGED_ROWS = OVERLAY_ROWS * 3 // 4  # from here on an overlay is written in slices, and twice
STAGED_BYTES = WRITE_BEHIND_BYTES + 4 * MIB  # short entries add less in a turn
SLICE_ROWS = 4 * 1024  # of a staged write, in one batch: takes 10 ms
SLICE_BYTES = 1 * MIB
BUSY_PAGES = 16  # deleted between two writes of an overlay, from which it stays resident
RESIDENCY_TICKS = 600  # for which an overlay stays resident at most
SPILL_BYTES = 128 * KIB  # of shadow pages, that are written while one record of the log is synced
SPILLS_PER_TICK = 8  # in one batch, so that a spill ends without records too
EXPIRY_INDEX_MS = 1000  # granularity of the expiry index: so a new TTL rarely needs another row
FIELD_EXPIRY_INDEX_MS = 50  # the same for fields: a hash exists until its last one is removed
EXPIRE_BATCH = 512  # of expired keys that are removed in a tick, or as many as are written
EXPIRE_CHECKS = 8 * 1024  # due expiry index entries checked to find an EXPIRE_BATCH of keys
APPLY_SLICE_BYTES = 1 * MIB

# Work is counted in copied bytes; 1 MiB takes about 0.3 ms. Other work counts as the bytes that
# could be copied in the same time.
CHEAP_WRITE_BYTES = 128 * KIB  # max cost of a write that shares an entry with many others
COPIES_PER_BYTE = 8  # a replica's work for each byte of an entry, in copied bytes
EXPENSIVE_WRITE_BYTES = COPIES_PER_BYTE * ENTRY_TARGET_BYTES  # in an entry, or one dearer write
COMMAND_WORK_BYTES = 1 * KIB  # of a command that is executed, without its values
ELEMENT_WORK_BYTES = 4 * KIB  # of an element that the interpreter reads or changes
TREE_WORK_BYTES = 256 * KIB  # after which a tree gives its command a chance to pause
DIGIT_WORK_BYTES = 32  # of a digit that INCRBYFLOAT adds: 1e4900 has 4901
APPLY_WORK_BYTES = COPIES_PER_BYTE * APPLY_SLICE_BYTES  # of the entries that are applied in a turn
READ_WORK_BYTES = 8 * MIB  # of the reads that are served in a turn
LARGE_READ_BYTES = 256 * KIB  # after a large read, its connection's next ones come last
REQUEST_WORK_BYTES = 16 * KIB  # of a request on the slow path, without its reply
INSPECTION_WORK_BYTES = 4 * KIB  # of a fast-path command that needs an inspector
PARSED_INSPECTIONS = 256  # in one call of a parser; the next such command takes the slow path
REQUEST_WORK_PER_BYTE = 16  # of a request, or of the reply to a server command
PATTERN_WORK_PER_BYTE = 2 * KIB  # of a pattern that a node compares with its own names
ANSWER_WORK_BYTES = 8 * MIB  # of the requests that are started or continued in a turn

# Prefetching of rows that the page cache does not have
FAST_READ_S = 50e-6  # a read of a small row that takes longer may have waited for the disk
FAST_READ_BYTES_PER_S = 512 * MIB  # a large row may take so much longer than FAST_READ_S
PREFETCH_THREADS = 8
LOOKAHEAD_ROWS = 2 * 1024  # of a replica's committed entries, that wait for a thread

# Comparing the replicas of a group
CHECK_TICKS = 100

# Between a node and the metaserver
TABLE_REQUEST_INTERVAL_S = 0.5
COPY_WARN_S = 60.0  # for which a node warns after a copy of it has registered
META_REQUESTS = 256
META_REQUEST_S = 10.0

# Dialling a peer
DIAL_FIRST_DELAY_S = 0.05
DIAL_LAST_DELAY_S = 1.0
START_QUIET_S = 10.0  # nodes that have not started yet are not logged as a fault for so long
KEEPALIVE_S = 60

# Lessons
LEARN_NODES = 7
LEARN_CLICKS = 100  # in a link
LEARN_MS = 20_000  # of simulated time
LEARN_SCENE_S = 10  # of CPU time, for a user's own scene: a long one takes a second

# Sizes: whatever a node admits, it can log, send and answer
assert VALUE_SIZE_BYTES <= LARGEST_VALUE_BYTES < TOKEN_REPLIES_BYTES <= REPLY_SIZE_BYTES
assert TRANSACTION_BYTES + FAST_CALLS_BYTES < ENTRY_COMMAND_BYTES, "the writes of a script"
assert RELAY_RESERVED_BYTES < REPLY_SIZE_BYTES < RELAY_REPLIES_BYTES - RELAY_BATCH_BYTES
assert ELEMENTS_REPLY_BYTES <= REPLY_SIZE_BYTES <= ENTRY_REPLY_BYTES // 8
assert WRITE_REPLY_BYTES + BATCH_REPLY_BYTES < RELAY_REPLIES_BYTES, "a batch's replies fit a frame"
assert CACHED_ROW_BYTES <= LARGE_REPLY_BYTES, "followers make no replies of cached rows"
assert CHEAP_WRITE_BYTES < STREAM_ENTRY_BYTES, "XADD meets no limit in a bounded transaction"
assert ENTRY_SIZE_BYTES < UNCOMMITTED_BYTES and PEER_FRAME_BYTES < PEER_OUTPUT_BYTES
assert 2 * STREAM_ENTRY_FIELDS < COMMAND_ARGS and STREAM_ENTRY_BYTES < COMMAND_SIZE_BYTES, "restore"
assert 2 * CONSUMER_NAME_BYTES + 32 <= ITEM_NAME_BYTES, "a group, a consumer and an id are one name"
assert ITEM_NAME_BYTES < ITEM_BYTES < PAGE_BYTES // 3 and PAGE_BYTES < CACHED_ROW_BYTES
assert CACHED_ROW_BYTES < CHEAP_WRITE_BYTES < EXPENSIVE_WRITE_BYTES, "the parser copies cached rows"
assert WRITE_BEHIND_ROWS < STAGED_ROWS and STAGED_BYTES < OVERLAY_BYTES
assert SUBSCRIBER_MEMORY_SHARE < 1 / 2, "from a half on, all clients would wait"
assert MIN_CACHE_BYTES < NODE_BYTES, "that includes the cache"

# Times
assert HEARTBEAT_TICKS < ELECTION_TICKS < HOLD_NO_LEADER_S / TICK_S / 2, "holds outlast elections"
assert 2 * HEARTBEAT_TICKS * TICK_S < LEASE_S < LEASE_PROMISE_S < ELECTION_TICKS * TICK_S
assert 0 < ANSWER_DEADLINE_S - HOLD_NO_LEADER_S < 5 - HOLD_LONGEST_S, "clients wait for 5 s"
assert PATIENCE_S + 2 * HOLD_LONGEST_S < EVENT_RING_S < EVICT_LASTING_S, "patient nodes catch up"
assert TOKEN_PATIENCE_S + 2 * HOLD_LONGEST_S + FREEZE_S < 0.49 * TOKEN_MS / 1000, "half for repeats"
assert STOP_TRANSFER_S + HOLD_LONGEST_S + STOP_UNREAD_S < STOP_S < 10, "Docker waits for 10 s"
assert LEADS_INTERVAL_S + LINK_COMPARED_S < LOST_LEADER_S, "a transfer comes before the dismissal"
assert LINK_SILENT_S + LOST_LEADER_S + CUT_OFF_TICKS * TICK_S < 5, "a broken link takes at most 5 s"
assert RELAY_BUSY_S < RELAY_SILENT_S < HOLD_LONGEST_S and EVENTS_PROGRESS_S < FOLLOW_AGAIN_S
assert TICKET_GRACE_S + HOLD_NO_LEADER_S < TICKET_STALL_S <= HOLD_LONGEST_S, "elections double none"
assert 2 * TICKET_HEARTBEAT_S < EVICT_WAITING_S < TICKET_LEASE_S < 0.9 * EVICT_FILLED_S
assert SCRIPT_COMPILE_S < SCRIPT_TIME_S <= TRANSACTION_SCRIPTS_S < ELECTION_TICKS * TICK_S
