"""The limits and timeouts that users can meet, or that several modules share.

The comment above each limit says what the limit bounds, and what happens at that bound. If an
operator can change a limit by a setting, the value here is the default. Other limits are constants
of their own module. `docs/internals/glossary.md` defines eraft's own terms, such as turn, front,
ticket and overlay.

The first part of this file has the limits on which stored logs depend, and which never change. The
other limits follow by subject. A limit that follows from others is computed from them, and the end
of this file asserts the remaining relations.

eraft measures work in copied bytes: 1 MiB of work takes about 0.3 ms. Work that copies nothing
counts as the bytes that could be copied in the same time. Names with `_WORK_` have this unit.
"""

# A kibibyte is the unit of small sizes.
KIB = 1024

# A mebibyte is the unit of large sizes.
MIB = 1024 * KIB

# --- Limits on which stored logs depend -----------------------------------------------------------
#
# Never change a value in this part. Replicas read these limits while they apply a log entry, so the
# limits decide which rows the entry writes, or which reply it gets. The same entry is applied by
# replicas of different releases during an upgrade, and by later releases after a restart or in a
# restore from an archive. With another value, those replicas would diverge, or lose a write that
# was acknowledged. Another bound needs a new protocol version (see `features.py`) and a new
# constant. `tests/compat/test_logged_limits.py` pins the names and the values.

# Keys, values and commands
# .........................

# Versions, ids and row counts stay below this number, so that the next numbers still fit their
# fields. A node rejects a snapshot or a message with a larger one. After the recovery of a bucket,
# its page numbers start from a value that is taken modulo this number. Some code also uses the
# number to mean "unlimited".
COUNT_LIMIT = 1 << 62

# A key or a channel name has at most this size, and a command with a longer one gets an error. In
# standalone mode, the tag of the database counts as part of the key. SORT treats a longer key from
# one of its patterns as missing, and a job is not set aside if that would need a longer key.
KEY_SIZE_BYTES = 64 * KIB

# This is the default and the maximum of the setting `value_size_bytes`, which bounds each argument
# of a command. A command with a larger argument gets an error. RESTORE also refuses a payload that
# contains a larger listpack or similar block.
LARGEST_VALUE_BYTES = 16 * MIB

# RESTORE refuses a payload that contains a larger string or element than this. Before protocol 4,
# APPEND and its kin also refuse to make a string larger than this.
VALUE_SIZE_BYTES = 8 * MIB

# A client's command has at most this size in RESP. The node discards a larger command, and answers
# with an error. Logs depend on this limit because RELAY_REPLIES_BYTES is computed from it.
COMMAND_SIZE_BYTES = 2 * LARGEST_VALUE_BYTES

# A single command has at most this size in the form in which it is logged, which may include its
# idempotency token and its cached reply. A request that would need more gets an error, and has no
# effect. Logs depend on this limit because RELAY_REPLIES_BYTES is computed from it.
ENTRY_COMMAND_BYTES = COMMAND_SIZE_BYTES + 4 * MIB

# A row up to this size counts as small: the row cache keeps all of it, and admission assumes this
# size for each value that it does not know to be large. Of a larger row the cache keeps only the
# head, and a write that copies the row needs an estimate of its cost. Logs depend on this limit
# because a command that expects a number or a checkpoint reads a larger value as empty.
CACHED_ROW_BYTES = 16 * KIB

# The pattern of KEYS, MATCH, PSUBSCRIBE or COMMAND LIST has at most this size. A command with a
# longer pattern gets an error.
PATTERN_SIZE_BYTES = 1 * KIB

# The two values that LCS compares have at most this size together, which takes up to 30 ms. With
# larger values, LCS returns an error.
LCS_BYTES = 8 * KIB

# The inputs of BITOP that are not paged strings have at most this size together, which takes 40 ms.
# With larger inputs, BITOP returns an error.
BITOP_BYTES = 32 * MIB

# An idempotency token and its cached reply last this long by the log's clock, so they expire on all
# replicas alike. A request that is repeated later is executed again.
TOKEN_MS = 120_000

# The reply that is cached with an idempotency token has at most this size. A request with a larger
# reply gets an error. Before protocol 6, the values in all cached replies of one entry share this
# limit.
TOKEN_REPLIES_BYTES = 24 * MIB

# The pages of collections
# ........................

# A collection is stored as a B-tree. A page of that tree is split once it exceeds this size.
PAGE_BYTES = 2 * KIB

# An item in a page of a B-tree has at most this size, with its name and its value. The value of a
# larger item gets a row of its own, to which the item refers.
ITEM_BYTES = 600

# A page of a B-tree stores at most this much of an item's name, such as a field or a member. A
# longer name is cut off and ends with its SHA-256, and the whole name is stored with the value.
ITEM_NAME_BYTES = 512

# A new member of a sorted set puts this many long members in order that an earlier release has
# stored with the same score and first bytes. More stay as they are, and lexical ranges are refused.
OLD_TIES_ORDERED = 1024

# A command that removes up to this many adjacent elements deletes their pages itself. If it removes
# more, whole subtrees become garbage without being read, and are swept later.
REMOVED_AT_ONCE = 256

# One logged `_SWEEP` stops after it has deleted this many rows of garbage, which takes 2 ms. The
# remaining rows wait for the next `_SWEEP`.
SWEEP_ROWS = 256

# A string up to this size stays in one row. A larger one becomes a paged string, which is a B-tree,
# when a command such as APPEND or SETBIT changes a part of it.
PLAIN_STRING_BYTES = 16 * KIB

# A paged string can grow to this size. A command that would make it larger gets an error.
PAGED_STRING_BYTES = 512 * MIB

# A paged string is cut into pieces of this size, so that four pieces fill a page.
STRING_PIECE_BYTES = 500

# One logged command removes at most this many expired fields from a hash, which takes 3 ms. The
# leader divides this number among the hashes that are due. Further fields wait for a later entry.
EXPIRED_FIELDS = 128

# The memory and the time of a command on collections
# ...................................................

# This is the memory budget of commands in a group whose log has not set a budget. A command that
# would combine, sort or copy more bytes of elements gets an error. A leader also proposes this
# budget if the setting `command_memory_bytes` is 0.
GATHERED_BYTES = 1024 * MIB

# Any command may change this many pages, however small the memory budget is. A command that changes
# more is charged to the budget, and gets an error if that is used up. A compiled handler never
# changes more pages: it leaves such a command to Python.
SMALL_CHANGE_PAGES = 1024

# A command that combines, sorts or copies collections may take this many steps, which last about a
# minute. Beyond that it gets an error. Steps stand in for time, because all replicas count them
# alike.
COMMAND_STEPS = 64 * 1024 * 1024

# An element that a command looks up or keeps in memory counts as this many of its COMMAND_STEPS. An
# element that is only read counts as one step.
LOOKUP_STEPS = 4

# A large element counts as one more of a command's COMMAND_STEPS for every so many of its bytes.
STEP_BYTES = 256

# Scans
# .....

# SCAN, HSCAN, SSCAN and ZSCAN silently lower a larger COUNT to this number.
SCAN_COUNT = 10_000

# One call of ZSCAN returns a whole sorted set of up to this many members, as in Redis. So does
# SSCAN for a set that has other members than integers. A larger collection is scanned by cursor.
SMALL_COLLECTION = 128

# One call of HSCAN returns a whole hash of up to this many fields. A larger hash is scanned by
# cursor.
SMALL_HASH = 512

# One call of SSCAN returns a whole set of up to this many integers, and a larger set is scanned by
# cursor. Commands on sets also sort a reply of up to this many integers, because programs rely on
# that order in Redis.
SMALL_INTEGER_SET = 512

# If a collection has a field, value or member above this size, it is scanned by cursor, however few
# elements it has.
SMALL_ELEMENT_BYTES = 64

# Streams
# .......

# The fields and values of one stream entry have at most this size in RESP. XADD refuses a larger
# entry with an error.
STREAM_ENTRY_BYTES = 16 * MIB

# A stream entry has at most this many fields. XADD refuses more with an error.
STREAM_ENTRY_FIELDS = 60_000

# Trimming with `~` leaves a stream alone until the stream has this many entries too many.
TRIM_SLACK = 100

# Trimming with `~` begins before the excess reaches TRIM_SLACK entries if the excess has this size.
# The size is estimated from the last entry of the stream.
TRIM_SLACK_BYTES = 4 * KIB

# If a consumer of a stream reads but gets nothing, the time at which it was seen is stored at most
# once in this interval, so that few rows change. XINFO can show its idle time that much too high.
CONSUMER_SEEN_MS = 100

# The name of a consumer or of a consumer group has at most this size. A command that would store a
# longer name gets an error.
CONSUMER_NAME_BYTES = 240

# The sizes of replies
# ....................

# A reply that is built at once, as in a script or a transaction, has at most this size. A command
# with a larger reply gets an error. A long read may always return this much, and more if the memory
# of clients has room.
REPLY_SIZE_BYTES = 32 * MIB

# The elements of collections in a reply that is built at once have at most this size together. A
# command that would return more gets an error, but XREAD and XREADGROUP return fewer entries.
ELEMENTS_REPLY_BYTES = 32 * MIB

# A node builds about this much of the replies to a connection's reads, or to a relayed batch of
# reads, and then waits until that piece is sent. Logs depend on this limit because HSCAN, SSCAN and
# ZSCAN also end a call early once their elements have this size.
REPLY_PIECE_BYTES = 8 * MIB

# The replies to a relayed batch have at most this size together with its writes, so that they fit
# one entry and one frame. A request that exceeds the limit gets an error. If the reply to a logged
# batch or the reply in a ticket turns out to be larger, replicas store an error in its place.
RELAY_REPLIES_BYTES = ENTRY_COMMAND_BYTES - MIB

# The weights of replies, which `reply_codec.weight` computes alike in all releases
# .................................................................................

# A write is refused before its changes are saved if both the weight and the encoded size of its
# reply exceed this limit.
WRITE_REPLY_BYTES = ELEMENTS_REPLY_BYTES + MIB // 2

# Once the replies to a relayed batch weigh this much, replicas do not begin its next command. The
# front sends the remaining commands again in a later batch.
BATCH_REPLY_BYTES = 1 * MIB

# Once the large replies of an entry weigh this much together, its further commands that would
# return values are refused with TRYAGAIN.
ENTRY_REPLY_BYTES = 256 * MIB

# Only a reply that weighs more than this counts toward ENTRY_REPLY_BYTES. So followers need not
# build the lighter replies.
LARGE_REPLY_BYTES = 16 * KIB

# Tickets
# .......

# The blocked clients of one group can wait for this many keys together, and so can those of one
# node. A blocking command that would exceed the limit gets an error.
WAITED_KEYS = 1_000_000

# One entry fills waiting tickets until their replies have this size together. The commands of
# further tickets are not executed, and their fronts send them again.
ENTRY_TICKET_BYTES = 16 * MIB

# If a worker does not finish reading a job, the job returns to its queue. That return counts toward
# setting the job aside only if the job has at least this size.
COUNTED_JOB_BYTES = 16 * KIB

# Raft configurations
# ...................

# A Raft configuration has at most this many members. A change that would exceed the limit is
# refused, and has no effect if it is in the log.
CONF_MEMBERS = 64

# One entry has at most this many changes to a Raft configuration. An entry with more is refused,
# and has no effect if it is in the log.
CONF_CHANGES = 64

# A change of a Raft configuration carries a context of at most this size, such as the addresses of
# new members. A change with a larger context is refused, and has no effect if it is in the log.
CONF_CONTEXT_BYTES = 64 * KIB

# The metaserver: requests and the config table
# .............................................

# A request to the metaserver has at most this size, and a larger one gets an error. A request that
# loads function libraries may have LIBRARIES_SIZE_BYTES more.
META_REQUEST_BYTES = 64 * KIB

# The metaserver caches the replies to this many of its latest requests. A request that is repeated
# after its reply was evicted is executed again.
META_REQUESTS_REMEMBERED = 4 * 1024

# The config table has at most this size as JSON, as does any other document that `schema.py` reads.
# A larger document is rejected as malformed.
TABLE_SIZE_BYTES = 8 * MIB

# A cluster has at most this many nodes, because every node has PEER_LINKS connections with every
# other one. The metaserver refuses to register a further node.
TABLE_NODES = 128

# A cluster has at most this many groups. The metaserver refuses to let a further group join.
TABLE_GROUPS = 4 * 1024

# The config table remembers the ids of this many removed nodes, so that no id is used again. After
# that, the metaserver refuses to remove a node.
TABLE_REMOVED_NODES = 64 * 1024

# The config table remembers the gids of this many removed groups, so that no gid is used again.
# After that, the metaserver refuses to let a group leave.
TABLE_REMOVED_GROUPS = 64 * 1024

# A group has at most this many replicas. The metaserver refuses a request for more.
GROUP_REPLICAS = 7

# At most this many replicas can be leaving a group, and the metaserver refuses to remove a further
# one until some have left. A recovery makes all replicas but one leave, and the limit has room for
# two recoveries in a row.
GROUP_LEAVING = 2 * GROUP_REPLICAS

# The weight of a group, which decides its share of the buckets, is at most this number. The
# metaserver refuses a request with a higher weight.
GROUP_WEIGHT = 1_000_000

# An identifier, such as the name of a cluster, a machine or a zone, has at most this many
# characters. A request or a setting with a longer one is refused.
NAME_CHARS = 64

# The host in an address has at most this many characters. A longer address is refused as malformed.
HOST_CHARS = 255

# The metaserver: moves of buckets
# ................................

# At most this many moves are open in the whole cluster at the same time. The metaserver refuses to
# open another one, so further moves wait.
MOVES_OPEN = 64

# One move has at most this many buckets. A larger range of buckets is split into several moves.
MOVE_BUCKETS = 256

# One request of an operator names at most this many ranges of buckets. A request with more gets an
# error.
MOVE_RANGES = 4 * 1024

# To balance groups by load or by size, nodes measure the buckets in this many ranges of equal
# length. The metaserver refuses a request for balancing that has statistics for more ranges.
LOAD_RANGES = 1024

# One META HOLD keeps new moves from opening for at most this long, as during a backup. A request
# for a longer time gets an error.
MOVE_PAUSE_S = 600

# The metaserver: users, function libraries and named queues
# ..........................................................

# A cluster has at most this many users. ACL SETUSER refuses a further user with an error.
USERS = 1024

# The rules of one user have at most this size, in the form in which the metaserver stores them. ACL
# SETUSER refuses more with an error.
USER_SIZE_BYTES = 16 * KIB

# The rules of all users have at most this size together, in the form in which the metaserver stores
# them. ACL SETUSER refuses more with an error.
USERS_SIZE_BYTES = 1 * MIB

# A cluster has at most this many function libraries. Loading a further library fails with an error.
LIBRARIES = 256

# All function libraries have at most this size together, in the form in which the metaserver stores
# them. FUNCTION LOAD and FUNCTION RESTORE refuse more with an error.
LIBRARIES_SIZE_BYTES = 1 * MIB

# A function has at most this many flags. The metaserver refuses a library whose function has more.
FUNCTION_FLAGS = 8

# Operators can name this many job queues for monitoring, in the whole cluster. A request that names
# a further queue gets an error.
QUEUES_NAMED = 64

# The name and the key of a monitored job queue have at most this size each. An operator who names a
# queue with a longer name gets an error, and a node that finds such a queue does not watch it.
# Reports cut the longer names of other collections to this size.
QUEUE_NAME_BYTES = 256

# Replicated objects
# ..................

# A key in the state of a replicated object has at most this size, together with the names of its
# class and its object. A longer key raises ValueError.
OBJECT_KEY_BYTES = 64 * KIB

# A value in the state of a replicated object has at most this size, encoded with its key. A write
# that would store a larger value raises ValueError, and has no effect.
OBJECT_VALUE_BYTES = 16 * MIB

# The encoded result of a write to a replicated object has at most this size. A write that would
# return a larger result raises ValueError, and has no effect.
OBJECT_RESULT_BYTES = 32 * MIB

# Once the results of a batch of calls have this size together, the rest of the batch is not
# executed, and waits for the next entry.
OBJECT_BATCH_RESULTS_BYTES = 4 * MIB

# The group stores a member's last results for this long after the member's last write, so that a
# repeated batch takes effect only once. Then the session is deleted, and a later repeat has no
# effect.
OBJECT_SESSION_MS = 600_000

# --- Log entries ----------------------------------------------------------------------------------

# A leader's write batch is full at this size, and further commands wait for the next entry. The
# command that fills the batch may be of any size, so an entry can be much larger.
ENTRY_TARGET_BYTES = 1 * MIB

# No entry is larger than this. The limit has room for the largest command, and for the commands
# that were in the write batch before it. A write batch raises Overloaded for a command that does
# not fit.
ENTRY_SIZE_BYTES = ENTRY_COMMAND_BYTES + 4 * ENTRY_TARGET_BYTES

# --- Commands -------------------------------------------------------------------------------------

# A command names at most this many keys, because all of them are parsed and checked in one turn. A
# command with more gets an error.
COMMAND_KEYS = 128 * 1024

# A command has at most this many arguments, which is more than an MSET of COMMAND_KEYS keys needs.
# The node discards a command with more, and answers with an error.
COMMAND_ARGS = 2 * COMMAND_KEYS + 64 * 1024

# If an argument is too large but within this size, the node discards its command and keeps the
# connection. A still larger argument is a protocol error that closes the connection, as in Redis.
DISCARDED_VALUE_BYTES = 512 * MIB

# If a command has too many arguments but at most this many, the node discards it and keeps the
# connection. A still higher count is a protocol error that closes the connection.
DISCARDED_ARGS = 2**31 - 1

# An inline command, or a header line of RESP, has at most this size. A longer line is a protocol
# error that closes the connection.
INLINE_SIZE_BYTES = 64 * KIB

# A server command, such as CLIENT or CONFIG, has at most this many arguments. With more, it gets an
# error.
SERVER_COMMAND_ARGS = 1024

# One BITFIELD has at most this many operations, which take up to 10 ms. With more, it gets an
# error before it is logged.
BITFIELD_OPERATIONS = 1024

# An idempotency token has at most this size. A request with a longer token gets an error.
TOKEN_BYTES = 128

# In cluster mode, a node remembers which groups a SCAN covers for this many unused cursors. Beyond
# that it forgets the oldest cursor, whose scan then covers all groups with a replica on the node.
OPEN_SCANS = 4096

# One CONFIG GET has at most this many patterns. With more, it gets an error.
CONFIG_PATTERNS = 64

# The patterns of one CONFIG GET have at most this size together. With more, it gets an error.
CONFIG_PATTERNS_BYTES = 4 * KIB

# CLIENT PAUSE lasts at most this long. A request for a longer pause gets an error.
PAUSE_S = 2 * 3600

# The settings `leader-zones` and `sentinel-names` each list at most this many names. CONFIG SET
# refuses more with an error.
SETTING_NAMES = 16

# --- Transactions ---------------------------------------------------------------------------------

# The encoded commands of a transaction have at most this size, as do the writes of a script and the
# commands of ERAFT.REPLAY. A larger request gets an error, and has no effect. The limit exceeds
# that of a command, because Celery sets and publishes the same value in one transaction.
TRANSACTION_BYTES = COMMAND_SIZE_BYTES + 64 * KIB

# A transaction has at most this many commands. A further command gets an error, and EXEC then
# executes none of them.
TRANSACTION_COMMANDS = 128 * 1024

# A transaction has at most this many scripts. A further script gets an error, and EXEC then
# executes nothing.
TRANSACTION_SCRIPTS = 1000

# The leader runs a script or a complex transaction on a write set first. Once the changed rows in
# that write set exceed this size, the next command aborts the request, and its writes are dropped.
WRITE_SET_BYTES = 256 * MIB

# The commands of a transaction or a script may do this much work in one turn, by copying values or
# by an LCS. A request that needs more starts again as a long script, which spans several turns.
# Before protocol 3, it is aborted instead.
TRANSACTION_WORK_BYTES = 72 * MIB

# Before protocol 3, replicas apply all writes of a script in one turn. In such a cluster, a script
# that makes more writes than this is aborted.
ONE_TURN_COMMANDS = 16 * 1024

# On a write set, compiled handlers do at most this much work in a row. Then Python executes the
# next command, and checks the limits of the script or transaction.
FAST_CALLS_BYTES = 1 * MIB

# A connection watches at most this many keys, because EXEC checks all of them in one turn. A WATCH
# that would exceed the limit gets an error.
WATCHED_KEYS = 16 * 1024

# The names of the keys that a connection watches have at most this size together. A WATCH that
# would exceed the limit gets an error.
WATCHED_BYTES = 4 * MIB

# With more watched keys than this, a WATCH and its transaction take the slow path.
FAST_WATCHED_KEYS = 16

# A replica remembers this many watched keys that do not exist, so that it notices if one is created
# and deleted again. At the limit it forgets the older half. A forgotten key counts as changed, so
# the EXEC of its client can fail.
ABSENT_KEYS = 64 * 1024

# After a failover or a move, the leader searches its latest entries to prove that a watched key has
# stayed absent. It searches this many bytes of entries, divided by the number of such keys. If that
# does not reach back to the WATCH, EXEC fails as if a key had changed.
WATCH_SEARCH_BYTES = 16 * MIB

# --- Long reads -----------------------------------------------------------------------------------

# A group runs this many long reads at a time, which are reads that take several turns. Each of them
# has a thread and a snapshot of the store. Further long reads wait in the order of their arrival.
LONG_READS = 4

# A long read that would have to wait for others first gets a trial of this many slices, so that no
# read of moderate length waits. If the read needs more, it is dropped, and begins anew when its
# turn comes.
TRIAL_SLICES = 32

# A long read encodes this much of its reply at a time, which takes up to 10 ms. Then it yields to
# the event loop.
ENCODED_AT_ONCE_BYTES = 256 * KIB

# A node sends or relays this much of the reply to a long read in one turn. The rest follows in
# later turns.
REPLY_SLICE_BYTES = 1 * MIB

# --- Client connections ---------------------------------------------------------------------------

# This is the default of the setting `connections`, the number of clients that a node serves at a
# time. The node refuses further connections.
CLIENT_CONNECTIONS = 12_000

# Each of a connection's three names (its own, and its library's name and version) has at most this
# size, because names are not counted as the memory of clients. A longer name gets an error.
CLIENT_NAME_BYTES = 256

# A connection has at most this many pending replies. With more, the node stops parsing its input
# until some of them are answered.
CLIENT_PENDING_REPLIES = 16 * 1024

# Once the input that waits behind a connection's unanswered reads exceeds this size, the node stops
# parsing until these reads are answered.
UNANSWERED_BYTES = 64 * KIB

# A logged write cannot wait for memory, so a node reserves room for the replies to a connection's
# unanswered writes. Once this much is reserved, further writes that return values wait for the
# earlier replies.
RESERVED_REPLY_BYTES = 4 * MIB

# A read in a pipeline shares the entry of a write if that write follows within this many commands.
# A read that is further ahead of the write asks for a read index instead.
READS_BEFORE_WRITE = 64

# After the node has ended a connection, the socket lingers, so that the client can read the last
# reply. At most this many sockets linger, and a further one closes the oldest.
LINGERING = 128

# After the node has ended a connection, it waits this long for the client to read the last reply
# and hang up. Then it closes the socket.
LINGER_S = 60.0

# After the node has ended a connection, it discards this much further input, so that the client can
# finish sending and read the last reply. If more arrives, the node closes the socket.
LINGER_BYTES = 1024 * MIB

# A client that has closed its sending side still gets its replies. If no reply comes for this long
# plus the client's patience, the client counts as gone, and the node closes the connection.
HALF_CLOSED_S = 10.0

# After a client is gone, the node still executes the commands that it has received, for this long
# plus the client's patience. Then it drops the rest, and logs a warning.
RESET_INPUT_S = 60.0

# The kernel probes an accepted connection that has been idle for this long, and again after each
# third of this time. So a connection whose other end has vanished is closed.
KEEPALIVE_S = 60

# --- The memory of clients ------------------------------------------------------------------------

# This is the default of the setting `client_memory_bytes`, which bounds the unfinished commands and
# the unread replies of all connections together. As they approach half of it, connections with
# large commands wait for each other. Beyond all of it, the node closes those that hold most.
CLIENT_MEMORY_BYTES = 512 * MIB

# The unread replies of one client may have this size, or that of `client_memory_bytes` if that is
# more. Beyond it, the node closes the connection.
CLIENT_OUTPUT_BYTES = 2 * REPLY_SIZE_BYTES

# While other clients wait for memory, a client that holds some may neither send nor read for at
# most this long. Then the node closes its connection.
CLIENT_STALLED_S = 10.0

# A connection that holds at most this much memory is not counted toward `client_memory_bytes`. A
# connection that holds more is counted in full.
UNCOUNTED_BYTES = 4 * KIB

# A freed block of memory of this size or more returns to the operating system at once. The heap
# keeps smaller blocks for reuse, because the page faults of a new block cost more than filling it.
OWN_PAGES_BYTES = 4 * MIB

# At this interval, a node that has been nearly idle returns the free pages of its heap to the
# operating system.
HEAP_TRIM_S = 30.0

# A node returns the free pages of its heap only if its event loop was busy for less than this share
# of the last HEAP_TRIM_S.
HEAP_TRIM_LOAD = 0.05

# --- Client sockets and the I/O thread ------------------------------------------------------------

# All client connections read into one buffer of this size, so one read takes at most this much. A
# connection that fills the buffer may have to wait for the next turn before it is read again.
RECEIVE_BUFFER_BYTES = 256 * KIB

# One round of the event loop reads at most this many client sockets. The others wait for the next
# round.
SOCKETS_AT_ONCE = 1024

# With `io_thread` set to `on`, the I/O thread sends replies once this many clients have replies at
# the same moment. For fewer clients, the event loop sends them itself.
IO_THREAD_BATCH = 4

# The queue of the I/O thread holds this many sends. If it is full, the event loop completes the
# oldest send before it adds another one.
IO_THREAD_SENDS = 1024

# The I/O thread takes a send of at most this size. The event loop makes larger sends itself.
IO_THREAD_SEND_BYTES = 16 * KIB

# By default, `io_thread` is on if the machine has at least this many CPUs for each of its nodes.
IO_THREAD_CPUS = 2

# --- The relay ------------------------------------------------------------------------------------

# A front relays commands to the leader in batches. A batch is full once its commands have this
# size, so it can exceed the size by one command. Further commands wait for the next batch.
RELAY_BATCH_BYTES = ENTRY_TARGET_BYTES

# A fast-path command counts this much toward RELAY_BATCH_BYTES in addition to its size. So a
# relayed batch has at most 4,096 commands, however short they are.
RELAY_COMMAND_BYTES = RELAY_BATCH_BYTES // 4096

# The leader checks this many arguments of a relayed batch in Python, which takes 10 ms. Then it
# cuts the batch, and the front sends the rest again.
RELAY_CHECKED_ARGS = 2 * 1024

# Some fast-path commands need an inspector, a Python function that describes their arguments. A
# relayed batch may need this many inspections, which take the leader 10 ms. A front counts such
# commands so that the batch is full by then, and the leader checks further ones on the slow path.
RELAY_INSPECTIONS = 1024

# A front counts the receivers itself for a transaction that publishes up to this many messages, so
# that the transaction can be logged as it is. With more messages, the leader runs the transaction
# on a write set, and counts their receivers.
RELAY_COUNTED_MESSAGES = 8

# The leader admits the commands of a relayed batch until their estimated replies have this size.
# It logs that part of the batch, and the front sends the rest again.
RELAY_RESERVED_BYTES = 16 * MIB

# While a leader is at work on a relayed batch, it tells the front so at this interval. That keeps
# the front from sending the batch again.
RELAY_BUSY_S = 0.3

# A front that gets no answer at all for this long sends its batch, or its message about tickets,
# again. A large batch gets more time for its transfer.
RELAY_SILENT_S = 1.0

# A front has this many queues for the long reads of each database, so that this many clients need
# not wait for each other. Further clients share a queue.
RELAY_LONG_QUEUES = 32

# --- Blocking commands and their tickets ----------------------------------------------------------

# One blocking command waits for at most this many keys, because the leader checks all of them in
# one turn. A command with more gets an error. Snapshots and moves check stored tickets against this
# limit, so do not lower it.
WAIT_KEYS = 4096

# A blocking command has at most this size, because its ticket stores it. A larger command gets an
# error. Snapshots and moves check stored tickets against this limit, so do not lower it.
TICKET_CALL_BYTES = 1 * MIB

# In each tick, a leader checks this many of the consumer groups for which clients wait, and ends
# the waits for a group that is gone. The other consumer groups are checked in later ticks.
WAIT_CHECKS = 16

# After a front has sent a popped job to a worker, it waits this long for signs of a failure before
# it confirms the job. If the worker pops again sooner, the job can be confirmed sooner.
TICKET_GRACE_S = 0.5

# If the verdict on a popped job is delayed for this long after its reply, the worker may have timed
# out, whatever its patience is. The front then returns the job to its queue.
TICKET_STALL_S = 3.75

# If the worker's machine acknowledges no byte of a popped job for this long, the front resets the
# connection, and the job returns to its queue.
TICKET_UNACKNOWLEDGED_S = 10.0

# A held task of Celery returns to its queue if its worker has written no note after this long. The
# time is generous, because a worker whose note goes to a frozen node waits for about a dozen
# timeouts of 70 s.
TICKET_NOTE_S = 900.0

# A front that has tickets at another node sends a message at least at this interval, so that the
# leader does not take the front for dead.
TICKET_HEARTBEAT_S = 1.0

# Once a front has been silent for this long, the leader evicts its waiting tickets. Otherwise they
# would take jobs that no worker gets.
EVICT_WAITING_S = 3.0

# A front may pass popped elements to its clients for this long after it sent a message that the
# leader has answered. After that it holds them back until the next answer, because the leader may
# be about to return them to their keys.
TICKET_LEASE_S = 8.0

# Once a front has been silent for this long, the leader evicts its filled tickets, and their popped
# elements return to their keys.
EVICT_FILLED_S = 10.0

# If an eviction cannot undo a command such as BLMOVE, its ticket keeps the reply, so that the front
# does not repeat the command. Once the front has been silent for this long, that reply is dropped.
EVICT_LASTING_S = 600.0

# --- Pub/sub: subscriptions -----------------------------------------------------------------------

# The subscriptions of a node take at most this much memory, and each takes 440 bytes plus its name.
# A command that would subscribe to more gets an error.
SUBSCRIPTIONS_BYTES = 256 * MIB

# The clients of a node subscribe to at most this many different patterns. A PSUBSCRIBE that would
# exceed the limit gets an error.
SUBSCRIBED_PATTERNS = 10_000

# A node adds or removes this many subscriptions of a command in one turn, which takes 3 ms. The
# remaining names follow in later turns.
SUBSCRIBED_AT_ONCE = 512

# This is the default hard limit of `client-output-buffer-limit pubsub`. The node disconnects a
# subscriber whose unread messages exceed it.
SUBSCRIBER_OUTPUT_BYTES = 32 * MIB

# This is the default soft limit of `client-output-buffer-limit pubsub`. The node disconnects a
# subscriber whose unread messages stay above it for SUBSCRIBER_SOFT_S.
SUBSCRIBER_SOFT_BYTES = 8 * MIB

# By default, a subscriber's unread messages may stay above the soft limit of
# `client-output-buffer-limit pubsub` for this long. Then the node disconnects the subscriber.
SUBSCRIBER_SOFT_S = 60

# Once clients hold this share of `client_memory_bytes`, the node disconnects its slowest
# subscribers.
SUBSCRIBER_MEMORY_SHARE = 3 / 8

# In standalone mode, the reply to SUBSCRIBE waits until the other nodes have acknowledged the new
# subscriber counts. If a node takes longer than this, replies leave without its acknowledgement.
COUNTS_WAIT_S = 1.5

# A node keeps at most this much of the subscriber counts of other nodes. Their subscriptions to
# further names are not counted in the reply to PUBLISH.
SUBSCRIBER_COUNTS_BYTES = 64 * MIB

# To count the receivers for the reply to PUBLISH, a node spends at most this much work on matching
# patterns. Further patterns are not counted, but their subscribers still get the message.
RECEIVERS_WORK_BYTES = 1 * MIB

# --- Pub/sub: events and their delivery -----------------------------------------------------------

# The rings of all replicas of a node hold at most this much of their latest events together. Beyond
# that, the largest rings drop their oldest events. A node that still needs a dropped event
# disconnects its subscribers.
EVENT_RINGS_BYTES = 64 * MIB

# A ring drops an event after this long. A node that still needs the event disconnects its
# subscribers.
EVENT_RING_S = 75.0

# One frame carries at most this much of events, or the events of a single entry if these are
# larger. Later events follow in the next frame.
EVENTS_FRAME_BYTES = 1 * MIB

# A node answers a request for events within this time, even if it has no new events. So the asking
# node can tell an idle group from a lost request.
EVENTS_PROGRESS_S = 0.25

# A node that gets no answer to its request for events for this long repeats the request.
FOLLOW_AGAIN_S = 0.5

# The wait for an answer to a request for events doubles with each repeat, up to this time, because
# a large answer may be on its way.
FOLLOW_BACKOFF_S = 2.0

# A node does this much work in one turn to deliver messages to subscribers, and as much to deliver
# lines to monitors. The delivery then goes on in the next turn.
DELIVERY_WORK_BYTES = 8 * MIB

# A message counts as this much of DELIVERY_WORK_BYTES for each of its subscribers. Matching a
# pattern counts as much for each `*` in the pattern.
PUSH_WORK_BYTES = 128

# A delivery of messages that has gone on for this long without a pause counts as late. The node
# then looks for expensive patterns: see WASTED_MATCH_BYTES.
DELIVERY_LATE_S = 1.0

# If a late delivery has spent more work than this on patterns that did not match, the node
# disconnects the subscriber whose patterns have cost most.
WASTED_MATCH_BYTES = 512 * MIB

# --- Keyspace notifications, MONITOR and client-side caching --------------------------------------

# The keyspace notifications of one entry have at most this size, and each takes its key and about
# 10 bytes. Further ones are lost, so the nodes that would deliver them disconnect their
# subscribers.
ENTRY_NOTIFICATION_BYTES = 16 * MIB

# The commands that wait to be shown by MONITOR have at most this size together. Beyond it, the node
# drops them, and disconnects all of its monitors.
MONITOR_QUEUE_BYTES = 32 * MIB

# This is the default of `tracking-table-max-keys`, the number of keys that a node tracks for the
# caches of its clients. Beyond it, the node invalidates the oldest keys.
TRACKED_KEYS = 1_000_000

# The keys that a node tracks take at most this much memory, and each takes 424 bytes plus its name.
# Beyond that, the node invalidates the oldest keys.
TRACKED_BYTES = 128 * MIB

# The keys that one command reads may take this much of TRACKED_BYTES. If they need more, the node
# invalidates them at once, and does not track them.
TRACKED_AT_ONCE_BYTES = 4 * MIB

# The clients of a node track at most this many different prefixes. A CLIENT TRACKING that would
# exceed the limit gets an error.
TRACKED_PREFIXES = 10_000

# One client tracks at most this many prefixes. A CLIENT TRACKING that would exceed the limit gets
# an error.
CLIENT_PREFIXES = 256

# A tracked prefix has at most this size. CLIENT TRACKING refuses a longer one with an error.
PREFIX_BYTES = 256

# At this interval, a node with tracking clients asks each leader to go on sending the names of
# changed keys.
TRACK_AGAIN_S = 0.25

# If a node with tracking clients hears nothing from a group's leader for this long, it invalidates
# everything that they have cached. A leader stops sending changes to a node that has not asked for
# as long.
TRACKING_SILENT_S = 1.5

# A leader names at most this many bytes of the keys that its group has changed in one turn. If
# there are more, it reports that all keys have changed, and tracking clients lose their caches.
TRACKING_CHANGES_BYTES = 1 * MIB

# --- Scripts: the cache ---------------------------------------------------------------------------

# A node's script cache holds this many scripts. A further script evicts the least recently used
# one, which its client then has to send again. Scripts from SCRIPT LOAD are evicted last.
SCRIPTS = 1000

# The texts in a node's script cache have at most this size together. A further script evicts
# earlier ones until it fits.
SCRIPTS_BYTES = 16 * MIB

# SCRIPT LOAD, FLUSH and KILL wait this long for the other nodes to confirm. Then they answer
# without the nodes that are missing.
SCRIPT_BROADCAST_S = 0.5

# --- Scripts: one turn ----------------------------------------------------------------------------

# A script first runs within one turn, for this much CPU time, though its last step may take some
# milliseconds more. A script that needs longer starts again as a long script, which spans turns.
SCRIPT_TIME_S = 0.08

# A script that executes more Lua instructions than this in one turn starts again as a long script.
# On most machines, SCRIPT_TIME_S ends first.
SCRIPT_INSTRUCTIONS = 50_000_000

# Compiling a script or loading a function library may take this much CPU time, and fails with an
# error after that. The limit is only a part of SCRIPT_TIME_S, because a script may have to be
# compiled again before it runs.
SCRIPT_COMPILE_S = 0.02

# All scripts of one transaction share this much CPU time. A transaction that needs more starts
# again as a long script.
TRANSACTION_SCRIPTS_S = 0.1

# Lua's whole heap has at most this size while a script runs within one turn, because interning more
# strings can take seconds. A script that needs more starts again as a long script.
SCRIPT_MEMORY_BYTES = 16 * MIB

# The reply to a command that a script calls has at most this many items. With more, the script
# starts again as a long script.
SCRIPT_REPLY_ITEMS = 100_000

# Once scripts have taken this much CPU time in a turn, further scripts wait for the next turn.
TURN_SCRIPTS_S = 0.01

# A leader cuts a batch once its scripts have used up a turn. If the remaining requests would fill
# this many more such batches, the last script counts as slow, and short requests overtake it.
BACKLOG_BATCHES = 4

# --- Scripts: several turns -----------------------------------------------------------------------

# This is the default of the setting `script_time_s`, the CPU time of a long script. After that
# time, the script is stopped, and its writes are dropped.
LONG_SCRIPT_S = 5.0

# A long script gets this much CPU time for each of its writes, in addition to `script_time_s`. So a
# script can remove a large backlog, while a mere loop is stopped.
WRITE_TIME_S = 100e-6

# Of the time that a long script spends in commands without a compiled handler, only this share
# counts toward `script_time_s`. Such commands take many times as long as in Redis, for which
# scripts are written.
COMMAND_TIME_SHARE = 1 / 20

# A long script yields to the event loop each time that it has taken this much CPU time.
LONG_SLICE_S = 0.01

# Lua's heap has at most this size during a long script, because nothing can interrupt its garbage
# collection. A script that needs more is stopped, and its writes are dropped.
LONG_SCRIPT_MEMORY_BYTES = 64 * MIB

# The reply to a command that a long script calls has at most this many items, because more would
# not fit LONG_SCRIPT_MEMORY_BYTES. With more, the script is stopped.
LONG_SCRIPT_REPLY_ITEMS = 500_000

# --- Scripts: the sandbox, and stopped scripts ----------------------------------------------------

# `scripting/bytecode.py` rewrites the Lua functions that have both parameters and `...`. A script
# is stopped if those functions have more than this many jumps and uses of `...` together.
SCRIPT_VARARG_EDITS = 2000

# One `loadstring` may produce this much bytecode, because nothing can interrupt the rewriting of
# that bytecode. A script that loads more is stopped.
SCRIPT_LOADED_BYTES = 512 * KIB

# Nothing can stop Lua's own pattern matcher, so the sandbox gives it only searches that take at
# most this many steps. A longer search runs in pieces, between which the script can be stopped.
SCRIPT_PATTERN_STEPS = 100_000

# The reply of a script has at most this many levels of nested tables. A script that returns more is
# stopped.
SCRIPT_REPLY_DEPTH = 100

# One run of a script writes at most this many lines to the node's log. Further calls of `redis.log`
# are ignored.
SCRIPT_LOG_LINES = 16

# A line that a script writes with `redis.log` is cut to this size.
SCRIPT_LOG_LINE_BYTES = 1 * KIB

# Once scripts on one key have been stopped this many times, the node logs a warning, and reports
# the key to operators as a problem.
STOPS_REPORTED = 3

# A node forgets its count of the stopped scripts on a key after this long without a further stop.
STOP_REMEMBERED_S = 120.0

# A node counts stopped scripts for at most this many keys. A further key displaces the key with the
# fewest stops.
STOPPED_KEYS = 32

# --- Timeouts that a client notices ---------------------------------------------------------------

# A command waits this long for its group to get a leader, and is then refused with CLUSTERDOWN. If
# elections are configured to be slow, it waits for three election timeouts, up to HOLD_LONGEST_S.
HOLD_NO_LEADER_S = 1.5

# Without patience, no command waits longer than this for a leader, even if elections are slow. The
# same time bounds the wait for a silent leader to answer a relayed batch or a message about
# tickets. After it the command gets an error, or, if it changes subscriptions, loses its
# connection.
HOLD_LONGEST_S = 3.75

# A command is answered within this time, unless its group is busy and still makes progress. At the
# deadline it gets an error, which says whether it was not applied or has an unknown outcome. A
# longer wait for a leader than HOLD_NO_LEADER_S postpones the deadline by the difference.
ANSWER_DEADLINE_S = 2.5

# This is the maximum of the setting `patience_s`, and the value that eraft suggests for job
# libraries. In an outage, that setting postpones the deadlines of commands and the disconnection of
# clients.
PATIENCE_S = 60

# The patience of a connection that sends idempotency tokens is cut to this time. A repeated request
# must not wait until its token has expired.
TOKEN_PATIENCE_S = 40.0

# A node that has stood still for this long logs a warning, and refuses the idempotent requests from
# before the freeze, as their tokens may have expired. Other nodes close the connections of a node
# that has been silent for as long.
FREEZE_S = 10.0

# While a leader is slow but makes progress, or waits for a slow majority that still answers, no
# deadline of a command passes. That ends once the oldest write has waited this long.
OVERLOAD_S = 20.0

# --- Detecting failed nodes and links -------------------------------------------------------------

# A node sends its announcement, which names the groups that it leads, to all other nodes on each
# change and at least at this interval. It also measures its load, and retries transfers of
# leadership, at this interval.
LEADS_INTERVAL_S = 1.0

# What another node has announced is valid for this long. After such a silence that node counts as
# down: this node sends no clients to it, and transfers no leadership to it.
LEAD_STALE_S = 3.0

# A node that knows the leader of no data group, but hears a majority of one, assumes an election.
# After this long without any leader it counts as cut off all the same, and sends its clients away.
CUT_OFF_LEADER_S = 15.0

# A node waits this many further ticks before it concludes that it is cut off or has lost a leader.
# So a node that was only paused first reads what has arrived meanwhile.
CUT_OFF_TICKS = 5

# The link to a node counts as broken if no announcement of that node has arrived for this long.
LINK_SILENT_S = 2.0

# If another node has had fewer broken links than this one for this long, this node transfers its
# leaderships to that node.
LINK_COMPARED_S = 0.5

# A node still announces a mended link as broken for this long. The links to a returning node come
# up one after the other, and the first of them is no reason to change leaders.
LINK_MENDED_S = 1.5

# If a node has for this long reached fewer leaders than another node does, it sends its clients
# away, so that they connect to a node that can serve them.
LOST_LEADER_S = 2.25

# An operator can recover a group only after it has been without a leader for this long, or for four
# election timeouts if that is longer. An earlier request is refused, because the group may still
# elect a leader.
LEADERLESS_S = 3.0

# --- Sentinel -------------------------------------------------------------------------------------

# If no node claims to be the master any more, a node still prefers its last choice for this long.
# After that it chooses afresh, because the earlier choices of the nodes may differ.
SENTINEL_CLAIM_S = 1.0

# While other nodes may name another master, the master repeats its event at this interval, so that
# clients that have missed a switch find it.
SENTINEL_REPEAT_S = 5.0

# A node remembers this many names under which clients have asked for the master, and publishes a
# switch under each of them. A further name displaces the one that was asked for least recently.
SENTINEL_NAMES = 64

# A connection to the sentinel port has at most this many subscriptions. A command that would exceed
# the limit gets an error.
SENTINEL_SUBSCRIPTIONS = 128

# Clients of the sentinel port that have not logged in get this share of the node's connections, and
# a further one displaces the oldest. They also get an error for a new pattern once the port's
# patterns have reached this share of SUBSCRIBED_PATTERNS.
STRANGER_SHARE = 0.25

# A client of the sentinel port that has not logged in has at most this many subscriptions, each
# with a name of at most NAME_CHARS. A command that would exceed either limit gets an error.
STRANGER_SUBSCRIPTIONS = 16

# --- Raft: ticks, elections and leases ------------------------------------------------------------

# This is the default of the setting `tick_s`, the interval of a node's timer. Raft counts its
# timeouts in ticks, and most periodic work is done at a tick.
TICK_S = 0.05

# This is the default of the setting `election_ticks`, the election timeout. A follower that hears
# no leader for one to two such timeouts begins an election.
ELECTION_TICKS = 10

# This is the default of the setting `heartbeat_ticks`, the interval of a leader's heartbeats.
HEARTBEAT_TICKS = 2

# With leases, a leader may serve reads without asking a quorum for this long after it sent a
# heartbeat that a quorum has answered. After that, reads need a round of messages again.
LEASE_S = 0.3

# With leases, a replica votes for nobody for this long after a heartbeat has arrived. The leases of
# its peers rely on that promise, so do not shorten it. Its excess over LEASE_S is the margin for
# clock drift.
LEASE_PROMISE_S = 0.45

# This is the default of the setting `check_ticks`, the interval at which the replicas of a group
# compare their digests to find out whether one has diverged.
CHECK_TICKS = 100

# --- Raft: proposals and replication --------------------------------------------------------------

# While earlier entries are in flight, a leader delays its next entry for up to this long after the
# last one, so that more commands can join it. Rounds for a read index are spaced in the same way.
BATCH_LINGER_S = 0.002

# If a leader's commits take longer than this, its next entries do not linger for more commands. An
# entry that lingers for its share of the clients also leaves this long after the previous one.
BATCH_COMMIT_S = 0.010

# A follower for which nobody waits delays the applying of committed entries for up to this long, so
# that it applies several of them in one turn.
APPLY_DELAY_S = 0.010

# A follower takes a smaller append than this on the fast path, which applies entries later. An
# append of this size or more takes the slow path, and gets a turn of its own.
APPLY_AT_ONCE_BYTES = 64 * KIB

# One append message carries at most this many bytes of entries, or a single larger entry. Further
# entries go into the next append.
APPEND_SIZE_BYTES = ENTRY_TARGET_BYTES

# A leader has at most this many unanswered appends on their way to one follower. Further entries
# wait for an answer.
APPENDS_IN_FLIGHT = 2

# A leader sends no further append to a follower while the unanswered ones have this many bytes of
# entries.
APPEND_BYTES_IN_FLIGHT = 4 * MIB

# A leader takes no proposal while more than this much of its log is not committed. Writes then
# wait, and a direct proposal raises Overloaded.
UNCOMMITTED_BYTES = 64 * MIB

# While a leader has proposed this much that it has not applied yet, the next write waits. A
# follower that has forwarded this much to leaders refuses further proposals with Overloaded.
UNAPPLIED_BYTES = 2 * ENTRY_TARGET_BYTES

# This is the default of the setting `log_tail_bytes`, the memory in which the groups of a node keep
# recent entries for slow followers. Beyond it, applied entries are dropped from memory, and a
# follower that needs them gets them from the disk.
LOG_TAIL_BYTES = 64 * MIB

# --- Snapshots ------------------------------------------------------------------------------------

# A snapshot is sent in chunks. A chunk ends once its rows have this size, so a large row can make
# it larger.
SNAPSHOT_CHUNK_BYTES = 256 * KIB

# No chunk of a snapshot is larger than this, and a receiver rejects one that is. A row that does
# not fit is sent in parts.
SNAPSHOT_CHUNK_LIMIT_BYTES = ENTRY_SIZE_BYTES

# The sender of a snapshot has at most this much on its way that the receiver has not acknowledged,
# or a single larger chunk. Then it waits.
SNAPSHOT_WINDOW_BYTES = 4 * SNAPSHOT_CHUNK_BYTES

# A node sends snapshots at most at this rate, and pauses between chunks to keep to it. The archiver
# copies the bases of groups at the same rate.
SNAPSHOT_BYTES_PER_S = 32 * MIB

# --- The clocks of groups -------------------------------------------------------------------------

# Clocks that differ by at most this much count as agreeing. A group's clock is set once the wall
# clocks agree, and reports no offset while it agrees with them. An import shifts expiry times only
# if the clock of its source differs by more.
CLOCKS_AGREE_MS = 1000

# A node warns if the clock of a group that it leads differs from the wall clocks by this much. Keys
# with an absolute expiry time then expire too early or too late.
CLOCK_OFF_MS = 5000

# --- Placing leaders and replicas -----------------------------------------------------------------

# This is the default of the setting `balance_interval_s`. To balance leaders, a node transfers the
# leadership of at most one group in this time.
BALANCE_INTERVAL_S = 10.0

# After a failure, a node in `leader-zones` is preferred as a leader again only once it has been
# sound for this long. So a node that keeps failing attracts no groups.
ZONE_STEADY_S = 60.0

# A node that starts or returns hears from all sound nodes within this time. It does not count their
# silence until then as a failure, so it prefers those in `leader-zones` without waiting for
# ZONE_STEADY_S.
ZONE_CONTACT_S = 3.0

# A leader asks the same replica in `leader-zones` to take over at most once in this time, because
# writes wait while a transfer fails.
ZONE_RETRY_S = 10.0

# If a drain has left groups with too few replicas, a machine has to be up for this long before it
# gets the missing ones.
REPLENISH_AFTER_S = 30.0

# --- Moving buckets between groups ----------------------------------------------------------------

# A group takes part in at most this many moves at a time as their source, and in as many as their
# target. Further moves wait. With long ranges of buckets only two moves are open, because a group
# gets no further move while more than MOVE_BUCKETS of its buckets are moving.
GROUP_MOVES = 32

# The target of a move pulls the rows in pages of this size, or of a single larger row. The source
# reads about this much in one turn, and further pulls wait for the next turn.
MOVE_PAGE_BYTES = 512 * KIB

# A page of a move ends after this many rows, even if it is still small. The target rejects a page
# that announces more.
MOVE_PAGE_ROWS = 512

# A page of a move is cut into entries of about this size for the target's log. Larger entries would
# delay the writes of clients.
MOVE_CHUNK_BYTES = 96 * KIB

# A move copies in passes, each of which has the rows that changed during the previous one. Once a
# pass has at most this size, the source may stop serving the buckets for the final pass.
MOVE_FREEZE_BYTES = 256 * KIB

# After this many passes, a move ignores the rate limit, and MOVE_FREEZE_BYTES doubles with each
# further pass. So a move ends even if clients write fast.
MOVE_PASSES = 8

# The target of a move repeats a pull that has had no answer for this long. A leader also waits this
# long after an answer of the metaserver before it repeats the same request about a move.
MOVE_ASK_AGAIN_S = 0.5

# A leader waits this long before it proposes the same step of a move again. The target of a move
# also repeats the outcome to the source at this interval.
MOVE_TELL_AGAIN_S = 0.2

# For STATUS, a node remembers this many finished moves whose source it has led. It forgets older
# ones.
MOVES_REMEMBERED = 64

# --- The disk: the log, and running out of space --------------------------------------------------

# This is the default of the setting `segment_size_bytes`, the size of one file of the write-ahead
# log. When a segment is full, the log goes on in the next one. The default shrinks on a small disk.
SEGMENT_SIZE_BYTES = 64 * MIB

# This is the default of the setting `log_retention_bytes`, the disk space for old entries that
# followers may need. A follower that is further behind gets a snapshot. The default shrinks on a
# small disk.
LOG_RETENTION_BYTES = 1024 * MIB

# The disk budget allows the log this many segments beyond its retention: a spare one, one in
# preparation, and two that wait to be reused. If the log is larger while the disk is short of
# space, the node flushes its store, so that old segments can go.
UNRETAINED_SEGMENTS = 4

# This is the default of the setting `free_disk_bytes`. With less free space, a node refuses all
# writes. It refuses less urgent writes earlier, at the marks in `node/disk/disk_budget.py`. The
# default shrinks on a small disk.
FREE_DISK_BYTES = 256 * MIB

# The defaults are made for a disk of at least this size. On a smaller disk, the log, the write
# buffers and the reserve of free space shrink in proportion.
LARGE_DISK_BYTES = 8192 * MIB

# A node warns at its start if its disk is smaller than this. On such a disk, a few large writes can
# pass all marks of the disk budget at once.
SMALL_DISK_BYTES = 512 * MIB

# A filling disk refuses pushes of new jobs first, and other commands of up to this size only later.
# A larger command is refused as early as a push.
SMALL_WRITE_BYTES = 1 * KIB

# A node begins no compaction to free deleted rows while these have less than this size together.
GARBAGE_BYTES = 8 * MIB

# After a node with a nearly full disk has written many large values, it stops applying entries
# until a compaction has freed the old values. Such a pause lasts at most this long.
THROTTLE_S = 2.0

# --- The disk: stalls and slow syncs --------------------------------------------------------------

# If the store has taken no rows for this long, the node logs an error, and reports an ailment.
STORE_STALL_S = 10.0

# A node reports an ailment if its log has waited for the disk for longer than an election timeout.
# The wait must also exceed this time, because elections can be configured to be faster than disks.
DISK_BUSY_S = 0.5

# A disk counts as slow if syncs of the log take this long or longer. The node then announces their
# duration to the other nodes, and election timeouts adapt to it.
SLOW_SYNC_S = 0.1

# Once its syncs have been slow for this long, a node warns, and transfers its leaderships to nodes
# with faster disks.
SLOW_DISK_S = 2.0

# An idle node makes no syncs that it could measure. It takes its disk for slow for this long after
# the last slow sync, and then for fast again.
SLOW_SYNC_KEPT_S = 30.0

# Election timeouts grow with the duration of syncs, up to syncs of this length. Still slower syncs
# lengthen the timeouts no further.
LONGEST_SYNC_S = 5.0

# --- The memory budget and the row cache ----------------------------------------------------------

# By default, the memory budget of a command is this share of a node's memory. It is also at most
# this share of the spare disk space of each member, because large writes are staged on the disk.
BUDGET_SHARE = 1 / 3

# However full a disk is, it does not push the memory budget of commands below this size.
MIN_BUDGET_BYTES = 16 * MIB

# This is the minimum of the setting `cache_bytes`, and its default if the machine's memory is
# unknown. Half of this size caches the blocks of RocksDB, and the rest of the setting caches rows.
MIN_CACHE_BYTES = 48 * MIB

# This is the maximum of the setting `cache_bytes`. It also caps the defaults of that setting and of
# `command_memory_bytes`, which follow from the machine's memory.
MAX_CACHE_BYTES = 1024 * 1024 * MIB

# By default, `cache_bytes` is MIN_CACHE_BYTES plus this share of the node's spare memory. The share
# is small, because the kernel caches the files too.
CACHE_SHARE = 1 / 4

# The row cache stores rows in segments of this size. A full cache evicts its oldest segment, which
# takes less than 1 ms.
CACHE_SEGMENT_BYTES = 128 * KIB

# The row cache has one hash table for every so many bytes of its capacity. The tables grow one by
# one, so that no single resize takes long.
CACHE_TABLE_BYTES = 4 * MIB

# A lookup compares a cached row with the ranges that were deleted since its last use. After more
# deletions than this, the row is dropped unchecked: comparing would take as long as reading it.
CACHE_DELETED_RANGES = 256

# --- Reading rows from the store ------------------------------------------------------------------

# A scan or a read of many keys copies about this much from the store at a time, or a single larger
# row. Then it returns to its caller, which can yield to the event loop.
ROWS_FETCHED_BYTES = 1 * MIB

# After a start, a replica loads this many keys into its index at a time. Further keys follow in
# later slices, so that the node serves meanwhile.
KEYS_LOADED = 512

# A read of a small row that takes longer than this may have waited for the disk, so the node asks
# the kernel whether it has. Once such waits add up, the node prefetches rows in threads.
FAST_READ_S = 50e-6

# A read of a large row may exceed FAST_READ_S by the time that its bytes take at this rate. Only a
# still slower read may have waited for the disk.
FAST_READ_BYTES_PER_S = 512 * MIB

# A node has this many threads that prefetch the rows that the kernel's page cache lacks. Further
# prefetches wait for a free thread.
PREFETCH_THREADS = 8

# A replica looks ahead in its committed entries for rows to prefetch. It stops looking while this
# many of those rows wait for a thread.
LOOKAHEAD_ROWS = 2 * 1024

# --- Writing the overlay to the store -------------------------------------------------------------

# Applied rows wait in the overlay for at most this many ticks before they are due to be written.
# Waiting makes a larger batch, in which each row costs less.
WRITE_BEHIND_TICKS = 40

# An overlay with this many rows is due at the next tick, unless most changes only replace unwritten
# rows. Once a tick has written this many rows, which takes 2 ms, it writes those of no other
# replica.
WRITE_TICK_ROWS = 1024

# If an overlay collects this many rows between two ticks, it is written without waiting for the
# next tick, which takes 10 ms. A residency ends once this many of its rows cannot be spilled.
WRITE_MEANWHILE_ROWS = 8 * 1024

# If an overlay collects this many bytes between two ticks, it is written without waiting for the
# next tick. A residency ends once its rows that cannot be spilled have this size.
WRITE_MEANWHILE_BYTES = 2 * MIB

# A replica whose overlay has more rows than this writes the overlay before it applies more entries.
WRITE_BEHIND_ROWS = 16 * 1024

# A replica whose overlay has more bytes than this writes the overlay before it applies more
# entries.
WRITE_BEHIND_BYTES = 8 * MIB

# If the store stalls and an overlay exceeds this many rows, its replica stops applying entries. In
# one batch, this many rows block the event loop for 0.15 s.
OVERLAY_ROWS = 64 * 1024

# If the store stalls and an overlay exceeds this size, its replica stops applying entries.
OVERLAY_BYTES = 64 * MIB

# An overlay with this many rows is too large for one batch, and gets a staged write. Its rows are
# then written in slices, and twice: first as redo records, and then in place.
STAGED_ROWS = OVERLAY_ROWS * 3 // 4

# An overlay gets a staged write if it has this size without its largest row. Short entries never
# cause that, because one turn of them adds less than the margin above WRITE_BEHIND_BYTES.
STAGED_BYTES = WRITE_BEHIND_BYTES + 4 * MIB

# One slice of a staged write has at most this many rows, which take 10 ms. Further rows go into the
# next slice.
SLICE_ROWS = 4 * 1024

# One slice of a staged write ends once it has this size, and further rows go into the next slice.
# `storage/stray_rows.py` moves rows in batches of the same size.
SLICE_BYTES = 1 * MIB

# If this many pages were deleted between two writes of an overlay, the group has a busy queue, and
# a residency begins. The residency ends once fewer pages are deleted within WRITE_BEHIND_TICKS.
BUSY_PAGES = 16

# A residency lasts at most this many ticks, and then the overlay is written. An overlay whose
# residency has ended for lack of memory gets no new one for as long.
RESIDENCY_TICKS = 600

# A resident overlay that has no room left spills this much of its shadow pages to the store while
# one record of the log is synced. Further pages wait for the next record or tick.
SPILL_BYTES = 128 * KIB

# At a tick, an overlay that is being spilled writes this many times SPILL_BYTES in one batch. So
# its spill also ends if no records are logged.
SPILLS_PER_TICK = 8

# --- Removing expired keys and garbage ------------------------------------------------------------

# The expiry index rounds the expiry time of a key up to a multiple of this time, so that a new TTL
# rarely needs another row in the index. An expired key can stay stored for that much longer.
EXPIRY_INDEX_MS = 1000

# The expiry index rounds the expiry times of fields up to a multiple of this time. The step is
# finer than that for keys, because a hash exists until its last field is removed.
FIELD_EXPIRY_INDEX_MS = 50

# A leader removes up to this many expired keys in a tick, and further ones wait for the next tick.
# If clients write more keys than that in a tick, it removes as many, so that none pile up.
EXPIRE_BATCH = 512

# A leader checks at most this many due entries of the expiry index to find one batch of expired
# keys, and at most as many rows to find garbage. The next search goes on from there.
EXPIRE_CHECKS = 8 * 1024

# A leader sweeps about this many rows of garbage in a tick, and more while new pages are added. The
# remaining garbage waits for later ticks.
SWEPT_ROWS = 1024

# For each page that was added, a leader may sweep this many rows beyond SWEPT_ROWS. So sweeping
# keeps up with clients that fill and delete large collections.
SWEPT_PER_PAGE = 2

# --- Work: the budgets of a turn ------------------------------------------------------------------

# One replica applies about this many bytes of entries in a turn. Further entries wait for the next
# turn.
APPLY_SLICE_BYTES = 1 * MIB

# Each byte of an entry costs a replica as much work as copying this many bytes. The factor converts
# between the size of an entry and its work.
COPIES_PER_BYTE = 8

# A node does this much work in a turn to apply the entries of all its replicas. Further entries
# wait for the next turn, and a single command that needs more spans several turns.
APPLY_WORK_BYTES = COPIES_PER_BYTE * APPLY_SLICE_BYTES

# A node does this much work in a turn to serve reads. Further reads wait for the next turn, and a
# single read that needs more becomes a long read.
READ_WORK_BYTES = 8 * MIB

# A node does this much work in a turn to start or continue requests, of which one connection gets
# an eighth. Further input waits for the next turn.
ANSWER_WORK_BYTES = 8 * MIB

# A write whose estimated cost is at most this much shares an entry with many others. A dearer write
# is an expensive write, which waits in a queue of its own. A transaction whose commands exceed this
# size runs on a write set.
CHEAP_WRITE_BYTES = 128 * KIB

# One entry takes expensive writes up to this cost together, or a single dearer write. Further
# expensive writes wait until the leader has applied that entry.
EXPENSIVE_WRITE_BYTES = COPIES_PER_BYTE * ENTRY_TARGET_BYTES

# A read that takes more work than this is a large read, which compiled code leaves to the slow
# path. After a large read, the next reads of its connection are served after those of others.
LARGE_READ_BYTES = 256 * KIB

# A B-tree reports its work to its command whenever it has done this much. That gives the command a
# chance to pause until the next turn.
TREE_WORK_BYTES = 256 * KIB

# A command sorts this many elements at a time, which takes 3 ms, and then merges the sorted runs.
# So it can pause in between. Members are removed from a sorted set in portions of the same size.
SORTED_AT_ONCE = 4 * 1024

# One call of the parser asks inspectors about at most this many fast-path commands. An inspector is
# a Python function that describes the arguments of a command. The next such command takes the slow
# path.
PARSED_INSPECTIONS = 256

# --- Work: the cost of each step ------------------------------------------------------------------

# Executing a command counts as this much work, without the values that it copies. Each key of a
# command with many keys counts as much, and so does each row of a move.
COMMAND_WORK_BYTES = 1 * KIB

# Each element of a collection that the interpreter reads or changes counts as this much work.
ELEMENT_WORK_BYTES = 4 * KIB

# Each digit that INCRBYFLOAT or HINCRBYFLOAT adds counts as this much work. A short argument can
# stand for many digits: 1e4900 has 4,901.
DIGIT_WORK_BYTES = 32

# Reading and answering one command of a transaction on a write set counts as this much work. So
# does checking one command of a relayed batch or of ERAFT.REPLAY in Python.
PART_WORK_BYTES = 8 * KIB

# A request on the slow path counts as this much work, without its reply.
REQUEST_WORK_BYTES = 16 * KIB

# Each byte of a request that the node parses counts as this much work. So does each byte of the
# reply to a server command.
REQUEST_WORK_PER_BYTE = 16

# A fast-path command counts as this much further work if it needs an inspector, a Python function
# that describes its arguments.
INSPECTION_WORK_BYTES = 4 * KIB

# CONFIG GET and COMMAND LIST compare a pattern with all names that the node has. Each byte of such
# a pattern counts as this much work.
PATTERN_WORK_PER_BYTE = 2 * KIB

# --- Connections between nodes --------------------------------------------------------------------

# A node packs its Raft messages for one peer into a frame until they have this size. Further
# messages go into the next frame.
PEER_FRAME_TARGET_BYTES = 4 * MIB

# No frame between two nodes is larger than this, which leaves room for the largest entry. A node
# that receives a larger frame closes the connection.
PEER_FRAME_BYTES = ENTRY_SIZE_BYTES + 2 * PEER_FRAME_TARGET_BYTES

# Entries of this size or more are not copied into their frame, because that copy would be
# expensive. They are passed to the socket as a buffer of their own.
SHARED_ENTRIES_BYTES = 256 * KIB

# When a node estimates the size of a frame, each Raft message counts this much besides its entries.
# The real header is smaller.
MESSAGE_HEADER_BYTES = 128

# If more than this much waits to be sent on a connection to a peer, the node logs that the peer
# reads too slowly. It then drops that output, and reconnects.
PEER_OUTPUT_BYTES = 64 * MIB

# An append or another message above this size takes the bulk connection to its peer, so that it
# does not hold up heartbeats on the main connection.
PEER_BULK_BYTES = 256 * KIB

# A frame of subscriber counts ends at about this size, and further counts go into the next frame.
# So these frames stay off the bulk connection, where later frames could overtake them.
CHANNELS_FRAME_BYTES = PEER_BULK_BYTES // 2

# A frame with the names of changed keys ends at this size, and further names go into the next
# frame. So these frames stay off the bulk connection, where later frames could overtake them.
CHANGES_FRAME_BYTES = PEER_BULK_BYTES // 2

# Until the handshake of two nodes is complete, a frame has at most this size. A larger frame closes
# the connection.
PEER_HANDSHAKE_BYTES = 16 * KIB

# A node that connects to the peer port has this long for its handshake. Then the connection is
# refused.
PEER_HANDSHAKE_S = 2.0

# The peer port keeps this many connections that have not finished their handshake, or whose node
# the config table lacks. A further connection evicts one that has been idle for long.
UNKNOWN_PEERS = 64

# A node waits this long before it dials a peer again after a lost connection. The delay doubles
# with each attempt that fails.
DIAL_FIRST_DELAY_S = 0.05

# The delay between two attempts to dial a peer doubles up to this time.
DIAL_LAST_DELAY_S = 1.0

# For this long after its start, a node does not log a closed peer port as a fault, because nodes
# start one after the other. A supervisor waits as long before it says why the cluster is not open.
START_QUIET_S = 10.0

# --- Between a node and the metaserver ------------------------------------------------------------

# A node has at most this many unanswered requests to the metaserver. A further request gets an
# error at once.
META_REQUESTS = 256

# A node repeats an unanswered request to the metaserver for this long, plus the patience of its
# client. Then it gives up with an error.
META_REQUEST_S = 10.0

# A node that lacks a version of the config table or of the users asks another node for it at most
# once in this time.
TABLE_REQUEST_INTERVAL_S = 0.5

# A change of the users or of a cluster-wide setting is answered once all reachable nodes have it.
# The answer waits at most this long for a node that still lacks the change.
PROPAGATION_S = 2.0

# One answer to META LOG lists the changes of at most this many versions of the config table,
# because the metaserver has to read all of them. Older versions need a further request.
HISTORY_VERSIONS = 32

# After a copy of a node's data directory has registered as the same node, the node warns for this
# long that writes can be lost.
COPY_WARN_S = 60.0

# --- New connections and TLS ----------------------------------------------------------------------

# A port other than a client port accepts this many connections in one round of the event loop.
# Further ones wait for the next round, so that they hold up no other work.
ACCEPTED_AT_ONCE = 8

# A client port accepts this many connections in one round of the event loop. The number is higher
# than for other ports, because the kernel drops connections if too many wait, and their clients
# try again only a second later.
CLIENTS_ACCEPTED_AT_ONCE = 64

# In one round of the event loop, a node begins to serve this many accepted clients, and advances as
# many TLS handshakes of clients. The others wait for the next round.
CLIENTS_BEGUN_AT_ONCE = 8

# Each port other than a client port has at most this many handshakes under way. A further
# connection ends the oldest handshake.
HANDSHAKES_AT_ONCE = 64

# A new connection has this long for its TLS handshake. Then the node closes it.
TLS_HANDSHAKE_S = 10.0

# A node passes at most this much to OpenSSL at a time, because OpenSSL keeps a buffer of that size
# for each client. Larger data is passed in pieces.
TLS_READ_BYTES = 16 * KIB

# One system call receives or sends at most about this much for a TLS client. More data takes
# further calls.
TLS_BATCH_BYTES = 64 * KIB

# One round of the event loop decrypts at most this much, in equal shares for the ready sockets.
# Further input waits for the next round.
TLS_ROUND_BYTES = 1 * MIB

# A node begins to warn this long before a certificate expires.
CERTIFICATE_WARN_S = 14 * 86400.0

# A node begins to warn this long before the cluster's CA expires.
CA_WARN_S = 30 * 86400.0

# The warning about a short-lived certificate begins only when this share of its lifetime is left.
# Most issuers renew a certificate when a third is left, so a timely renewal causes no warning.
CERTIFICATE_WARN_SHARE = 0.25

# A node logs at most this many different refusals of connections within REFUSALS_AGAIN_S. It does
# not log further ones.
REFUSALS_LOGGED = 1024

# A node logs the same refusal of a connection only once in a period of this length.
REFUSALS_AGAIN_S = 3600.0

# --- Logins and permissions -----------------------------------------------------------------------

# Before a client has logged in, an argument has at most this size, and a command at most twice this
# size. A larger one closes the connection.
ANONYMOUS_VALUE_BYTES = 16 * KIB

# Before a client has logged in, a command has at most this many arguments. A longer command closes
# the connection.
ANONYMOUS_ARGS = 10

# A node matches at most this many bytes of a command's keys or channels against the ACL patterns of
# its user, where a name counts once for each pattern. A command that needs more is denied.
ACL_KEYS_BYTES = MIB

# ACL LOG keeps this many denials, and forgets the oldest one for a further denial.
DENIALS = 128

# ACL LOG counts a denial in the entry of an equal one that happened at most this long before.
DENIAL_S = 60.0

# ACL LOG cuts the name of the user, and that of the denied key or command, to this size.
DENIAL_BYTES = 256

# --- The admin port and the HTTP port -------------------------------------------------------------

# The admin port keeps this many connections. A further connection evicts one that has been idle for
# long.
ADMIN_CONNECTIONS = 64

# A command on the admin port has at most this size, which has room for a whole config table. A
# larger command is a protocol error. eraft's tools read no longer line of a reply either.
ADMIN_COMMAND_BYTES = TABLE_SIZE_BYTES + MIB

# eraft's tools accept a string in a reply, or a part of a backup, of at most this size. They report
# a larger one as an error, and do not read it.
ADMIN_REPLY_BYTES = 64 * MIB

# The HTTP port keeps this many connections. A further connection evicts one that has been idle for
# long.
WEB_CONNECTIONS = 64

# The head of an HTTP request has at most this size. A request with a larger head gets an error.
WEB_HEAD_BYTES = 16 * KIB

# An HTTP client has this long to send its first request, and as long to complete a later request
# that it has begun. Then the node closes the connection.
WEB_REQUEST_S = 10.0

# A node caches its metrics and the console's overview for this long. Requests within that time get
# the same answer.
METRICS_S = 0.5

# If a node has replicas of more groups than this, `/metrics` omits the series of each group, and
# has only their sums.
METRICS_GROUPS = 512

# --- Open files -----------------------------------------------------------------------------------

# RocksDB keeps at most this many files open. It closes one of them to open a further file.
DATABASE_FILES = 256

# Two nodes have this many connections with each other: a main and a bulk connection, dialled by
# either node.
PEER_LINKS = 4

# A node allows this many descriptors for the files and sockets that no other limit counts. A node
# within another program warns if the process may not open these, RocksDB's files and the log.
OWN_FILES = 64

# A node reserves this many descriptors for itself, in addition to one for each segment of its log.
# Clients get only the rest of the process's limit, so that they cannot keep the log or the store
# from opening a file. Handshakes count three times: for the peer, admin and HTTP ports.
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

# --- Stopping a node ------------------------------------------------------------------------------

# A node that is told to stop first transfers its leaderships and finishes pipelines, for at most
# this long. Then it takes no more commands.
STOP_TRANSFER_S = 2.0

# A stopping node waits while its clients read their last replies. It gives up on them once none has
# read anything for this long.
STOP_UNREAD_S = 2.0

# A stopping node has this long in all to transfer its leaderships, and to answer the commands that
# it has executed or relayed. Then it ends, and logs how many clients are still unanswered.
STOP_S = 8.0

# After its last replies, a stopping node waits this long for the disk. Then it ends without a final
# flush, which is safe because all acknowledged writes are in the log.
SHUT_DOWN_S = 10.0

# --- Machines -------------------------------------------------------------------------------------

# `eraft up` runs at most this many nodes on one machine, and refuses a higher `--nodes`.
MACHINE_NODES = 16

# A node is assumed to take this much memory under high load, with the smallest cache and without
# `client_memory_bytes`. `eraft up` chooses the number of nodes by it, and warns if they do not fit.
NODE_BYTES = 128 * MIB

# A request or a report that the supervisors of two machines exchange has at most this size, and a
# longer one ends the exchange. `eraft ready` reads at most as much of a node's answer.
MACHINE_REPORT_BYTES = 1 * MIB

# A port of a supervisor serves this many connections at a time. A further connection ends the
# oldest one.
MACHINE_CONNECTIONS = 64

# A request to a supervisor and its answer may take this long, and then either side gives up.
# `eraft ready` waits as long for a node.
MACHINE_ASK_S = 5.0

# --- The sizes of databases -----------------------------------------------------------------------

# The declared size of a database is at least this much, so that the writes in flight are a small
# part of it. CONFIG SET refuses a smaller size with an error.
MIN_DATABASE_BYTES = 16 * MIB

# If a cache exceeds its size faster than it can evict keys, writes wait for the evictions. Once the
# evictions have lagged for this long, the cache refuses writes instead.
EVICTION_WAIT_S = 1.0

# A database that may refuse writes has to examine each of them, so it takes at most this many
# commands of a relayed batch. The front sends the rest again.
REFUSABLE_COMMANDS = 256

# A cache of `cache-databases` evicts no list, sorted set or stream, so it can outgrow its size. It
# is reported to operators once it has more than this many times its size.
CACHE_EXCESS = 1.25

# A database is reported as nearly full once it uses this share of its quota. The rule in
# `alerts.yml` has the same number.
QUOTA_WARNED_SHARE = 0.8

# A database is still reported as refusing writes for this long after its last refusal.
REFUSAL_SHOWN_S = 60.0

# A cache searches its keys for job queues, so that it can spare their strings. Once it has found
# this many queues, it stops searching, and spares all strings.
CACHE_QUEUES = 1024

# --- The console and the reports of nodes ---------------------------------------------------------

# Each point in the history of the cluster, which the console charts, covers an interval of this
# length.
HISTORY_POINT_S = 10.0

# The history of the cluster keeps this many points, which cover the last hour. A new point
# displaces the oldest one.
HISTORY_POINTS = 360

# The console lists the changes of this many of the latest versions of the config table, and omits
# older ones.
CONSOLE_VERSIONS = 20

# The console lists this many of the problems that have ended, and omits older ones.
CONSOLE_EVENTS = 50

# A replica remembers this many of the longest collections of each database and type. A shorter one
# is forgotten, and is found again by a write that makes it one of the longest.
LONGEST_KNOWN = 64

# A node reports this many of the longest collections of each database and type in a group. Its
# report says whether there are more.
LONGEST_SHOWN = 5

# A node reports at most this many keys of queues and of long collections, the stuck and the longest
# ones first. Earlier releases reject a report with more, so do not raise the limit.
KEYS_REPORTED = 260

# A node samples its queues, its databases and its disk at this interval. The interval grows in
# proportion if the node watches more than QUEUES_WATCHED queues.
USAGE_SAMPLE_S = 2.0

# A disk is reported to operators as a risk if, at its present rate, it will be full within this
# time.
DISK_FILLS_S = 4 * 3600

# A move is reported to operators as hanging once it has made no progress for this long.
MOVE_HANGS_S = 60.0

# Each list of problems in the report of a node has at most this many texts. Further problems are
# left out.
REPORT_TEXTS = 64

# The text of a problem in the report of a node has at most this many characters. A longer text is
# shortened.
REPORT_TEXT_CHARS = 300

# --- The slow log ---------------------------------------------------------------------------------

# This is the default of `slowlog-log-slower-than`. A command that takes this long is entered in the
# SLOWLOG.
SLOW_COMMAND_S = 0.1

# This is the default of `slowlog-max-len`. The SLOWLOG keeps this many commands, and forgets the
# oldest one for a further command.
SLOW_COMMANDS = 128

# This is the maximum of `slowlog-max-len`. CONFIG SET refuses a higher value with an error.
SLOW_COMMANDS_MAX = 10_000

# The SLOWLOG keeps this many arguments of a command, and omits the rest.
SLOW_ARGS = 32

# The SLOWLOG cuts each argument to this size.
SLOW_ARG_BYTES = 128

# --- Job queues: finding and sampling them --------------------------------------------------------

# Each group watches at most this many job queues. A further queue displaces a less important one,
# or is omitted. A node that watches more than this in all its groups stretches USAGE_SAMPLE_S.
QUEUES_WATCHED = 128

# Each group remembers this many queues that it has no room to watch. It samples them in turn, and
# watches one once that matters more than a watched queue. A further queue displaces a less
# important one, or is forgotten.
QUEUES_OMITTED = 4096

# A queue whose name or key exceeds QUEUE_NAME_BYTES can only be among the omitted queues. It is not
# even remembered there if the size of its key, times the number of omitted queues, exceeds this.
QUEUES_OMITTED_BYTES = 1 * MIB

# A sample reads at most this many queues from the registry of a job library, or consumer groups of
# a stream. It does not find further ones there.
QUEUES_REGISTERED = 256

# For each key pattern of a job library, a replica keeps this many matching keys until a sample
# examines them. Further matches are dropped, and a scan has to find them. One step of such a scan
# reads this many rows.
KEYS_MATCHED = 1024

# One sample of a group examines this many keys from each of its sources: the keys that match a
# library's patterns, the keys that clients wait for, and the omitted queues. Further ones are left
# for later samples.
KEYS_EXAMINED = 64

# A sample reads the state of at most this many workers, or jobs in progress, for one queue. If
# there are more, its statistics about workers are incomplete or unknown.
QUEUE_WORKERS = 128

# A sample reads at most this many unacknowledged tasks of Celery, or working lists of Sidekiq, in a
# database. If there are more, it cannot tell how many jobs of each queue are in progress.
QUEUE_UNACKED = 1024

# A queue is forgotten this long after its last job or worker, unless an operator has named it, or
# its library's registry still lists it. A cache also forgets a vanished queue within this time.
QUEUE_KEPT_S = 86400.0

# Each group keeps track of at most this many dead lists. A scan finds further ones when some of
# these are gone.
DEAD_LISTS_KNOWN = 1024

# To report why the jobs of a dead list were set aside, a sample reads about this many of their
# records. It ignores the reasons in further records.
DEAD_RECORDS = 128

# During a burst of due jobs, workers of BullMQ cannot renew their locks in time. So the leader
# extends the locks by this share of the time that passes, and a lock lasts up to 20 times as long
# as its TTL.
BURST_LOCK_SHARE = 0.95

# During a burst of due jobs, the leader counts at most this much time between two extensions of the
# locks. A lock of BullMQ's default duration does not survive a longer gap, such as a freeze, and a
# lock that was taken after the gap must not be extended for it.
BURST_GAP_S = 30.0

# During a burst of due jobs, the leader extends at most this many locks of one queue. If more jobs
# are in progress, only the oldest locks are extended.
BURST_LOCKS = 10_000

# --- Job queues: reports and problems -------------------------------------------------------------

# A node reports at most this many job queues, the most urgent ones first. Further queues with jobs
# are only counted.
QUEUES_REPORTED = 512

# A node reports at most this many dead lists, the longest ones first. The jobs of further dead
# lists are only counted.
DEAD_LISTS_REPORTED = 256

# The record of a stream's key in a node's report lists at most this many consumer groups, and omits
# further ones.
QUEUE_GROUPS = 8

# The statistics of a queue remain valid for this long, so that those of a former leader bridge an
# election or a move. Older statistics are dropped.
QUEUE_REPORT_S = 15.0

# A queue is reported as stuck if its jobs have had no sign of a live worker for this long. A
# shorter time would raise false alarms, because workers of BullMQ can be silent for 30 s.
QUEUE_STUCK_S = 60.0

# A queue is reported once its oldest job has waited for longer than this. An operator who names the
# queue can give it another age.
QUEUE_MAX_AGE_S = 600

# In the text of a problem, the name of a queue is cut to this many characters.
QUEUE_TITLE_CHARS = 60

# --- Job queues: browsing their jobs --------------------------------------------------------------

# One page of a queue's jobs ends after this many jobs, and has a cursor for the next page. This is
# also the default of `--limit` in `eraft queues`.
JOBS_SHOWN = 50

# One step of a search in a queue reads at most this many jobs. Then it returns what it has found,
# with a cursor for the next step.
JOBS_SEARCHED = 1000

# One step of a search in a queue ends once it has read this many bytes of jobs. Then it returns
# what it has found, with a cursor for the next step.
JOBS_SEARCHED_BYTES = 4 * MIB

# The text for which an operator searches a queue has at most this size. A longer text gets an
# error.
JOB_SEARCH_TEXT_BYTES = 1 * KIB

# At most this much of a job's text is shown. A longer text is cut so that it includes the text that
# was searched for.
JOB_SHOWN_BYTES = 4 * KIB

# A node parses the JSON of a job only up to this size. In a larger job, it merely searches the
# bytes for the few fields that it needs.
JOB_PARSED_BYTES = 1 * MIB

# --- Backups and imports --------------------------------------------------------------------------

# A backup reads the keys of a group as commands, in answers of about this size, or of one larger
# command. A large collection is cut into pieces of at most this size, or of one larger element.
COPY_CHUNK_BYTES = 256 * KIB

# One ERAFT.REPLAY has at most this many commands, whose checks take 20 ms. With more, it gets an
# error.
REPLAY_COMMANDS = 1024

# An import keeps this much of an RDB file in memory at a time, or a single larger string.
RDB_WINDOW_BYTES = 1 * MIB

# An import reads a listpack, a key's name or a function library from an RDB file only up to this
# size. It skips a larger one, and treats its key as too large.
RDB_BLOCK_BYTES = 64 * MIB

# A flush is logged with the user, the address and the name of its client, so that an archive shows
# who sent it. Each of these is cut to this size.
FLUSH_SENDER_BYTES = 256

# --- Archives -------------------------------------------------------------------------------------

# A node's answer to the archiver's LOG has at most this many bytes of entries, or a single larger
# entry. The archiver fetches further entries with its next request.
ARCHIVE_FETCH_BYTES = 1 * MIB

# The archiver normally writes one log object in a second. It writes the object earlier once the
# collected entries have this size. A reader of the archive reads about this much ahead.
ARCHIVE_OBJECT_BYTES = 16 * MIB

# The archiver stores a base, which is a full copy of a group, in several objects. It ends each
# object once that has this size.
ARCHIVE_PIECE_BYTES = 4 * MIB

# The objects that wait for the archive's store have at most this size together. Beyond it, the
# archiver fetches no more entries until the store has taken some objects.
ARCHIVE_SPOOL_BYTES = 1024 * MIB

# The archiver copies a new base of a group once the entries since the last base are much larger
# than that base. Entries that have less than this size together never call for a new base.
ARCHIVE_REPLAYED_BYTES = 1024 * MIB

# A reader of the archive fetches at most this many objects at a time, over as many connections. The
# archiver pauses the copying of a base while more objects than this wait for the store.
ARCHIVE_READS_AHEAD = 16

# The status and the console warn once the archive lacks the writes of this much time.
ARCHIVE_LAG_S = 30

# A node that has not heard from the archiver for this long takes it for stopped. An archiver of an
# older release then no longer keeps the cluster from being upgraded.
ARCHIVER_SILENT_S = 10

# The status and the console report a gap in the archive for this long after the gap has ended.
ARCHIVE_GAP_SHOWN_S = 3600

# --- Programs with their own state machine --------------------------------------------------------

# A program proposes payloads of at most this size. A larger payload raises ValueError.
HOSTED_PAYLOAD_BYTES = COMMAND_SIZE_BYTES

# By default, a member retries its reads and its forwarded proposals for this long, so that they
# outlast a few elections. Then the caller gets the error.
HOSTED_RETRY_S = 5.0

# A call of `remove_member` waits this long for the removal to finish. Then it raises
# OutcomeUnknown.
MEMBER_REMOVAL_S = 60.0

# --- Replicated objects ---------------------------------------------------------------------------

# By default, a member repeats a call for this long while no answer comes. Then the call raises
# NotApplied or OutcomeUnknown.
OBJECT_TIMEOUT_S = 30.0

# A call has at most this size, encoded with its arguments. A larger call raises ValueError, and has
# no effect.
OBJECT_CALL_BYTES = 8 * MIB

# The writes of one member that wait for the log count as at most this much work together, each with
# its size and OBJECT_CALL_WORK_BYTES. A further write raises Overloaded.
OBJECT_WAITING_BYTES = 4096 * MIB

# An entry has at most this many calls, because all of them run in one turn. Further calls wait for
# the next entry.
OBJECT_BATCH_CALLS = 128

# An entry takes no further call once its calls have this size. Further calls wait for the next
# entry.
OBJECT_BATCH_BYTES = 1 * MIB

# A call counts as this much work besides its data, both while it waits and when it is applied.
OBJECT_CALL_WORK_BYTES = 8 * KIB

# When a method raises an exception, members store its arguments and each of its attributes only up
# to this size. A larger attribute is left out, and larger arguments are replaced by a text. The
# digest does not cover stored exceptions, so members may differ in this limit.
OBJECT_ERROR_BYTES = 16 * KIB

# --- Lessons --------------------------------------------------------------------------------------

# A lesson simulates at most this many nodes, divided by its number of groups. A scene with more
# raises ConfigError.
LEARN_NODES = 7

# The link to a lesson records at most this many clicks. A link with more is refused with an error.
LEARN_CLICKS = 100

# A lesson ends after this much simulated time.
LEARN_MS = 20_000

# A user's own scene may take this much CPU time, and is then stopped as a likely endless loop. A
# long scene takes about a second.
LEARN_SCENE_S = 10

# --- Relations between sizes: whatever a node admits, it can log, send and answer -----------------

# Any value that RESTORE or a client can store must fit a cached reply, and any cached reply must be
# small enough to be sent.
assert VALUE_SIZE_BYTES <= LARGEST_VALUE_BYTES < TOKEN_REPLIES_BYTES <= REPLY_SIZE_BYTES

# Compiled handlers can add writes between two checks of a script's limits, and all of these writes
# must still fit one logged command.
assert TRANSACTION_BYTES + FAST_CALLS_BYTES < ENTRY_COMMAND_BYTES, "the writes of a script"

# The estimated replies of a relayed batch must stay below the largest reply, and the largest reply
# must still fit behind the earlier replies and writes of its batch.
assert RELAY_RESERVED_BYTES < REPLY_SIZE_BYTES < RELAY_REPLIES_BYTES - RELAY_BATCH_BYTES

# The elements that a command may return must fit a reply, and an entry must have room for several
# of the largest replies before it refuses commands.
assert ELEMENTS_REPLY_BYTES <= REPLY_SIZE_BYTES <= ENTRY_REPLY_BYTES // 8

# A batch begins its last command just below BATCH_REPLY_BYTES, and the largest reply to that
# command must still fit.
assert WRITE_REPLY_BYTES + BATCH_REPLY_BYTES < RELAY_REPLIES_BYTES, "a batch's replies fit a frame"

# The value of a small row must not count toward an entry's replies, or followers would have to
# build its reply in order to weigh it.
assert CACHED_ROW_BYTES <= LARGE_REPLY_BYTES, "followers make no replies of cached rows"

# A transaction that is logged as it is cannot be undone, so none of its stream entries may be large
# enough to be refused.
assert CHEAP_WRITE_BYTES < STREAM_ENTRY_BYTES, "XADD meets no limit in a bounded transaction"

# The largest entry alone must not overload its leader, and the largest frame alone must not make a
# node drop the connection to its peer.
assert ENTRY_SIZE_BYTES < UNCOMMITTED_BYTES and PEER_FRAME_BYTES < PEER_OUTPUT_BYTES

# A restore sends each stream entry within one command, so the largest entry must fit a command.
assert 2 * STREAM_ENTRY_FIELDS < COMMAND_ARGS and STREAM_ENTRY_BYTES < COMMAND_SIZE_BYTES, "restore"

# The B-tree of a stream joins the names of a group and a consumer with an id, and must never cut
# off the result.
assert 2 * CONSUMER_NAME_BYTES + 32 <= ITEM_NAME_BYTES, "a group, a consumer and an id are one name"

# The longest name must fit an item, a page must hold three items so that it can be split, and the
# row cache must be able to keep a whole page.
assert ITEM_NAME_BYTES < ITEM_BYTES < PAGE_BYTES // 3 and PAGE_BYTES < CACHED_ROW_BYTES

# The parser admits a write that copies a small row without an estimate, so such a write must be
# cheap. An entry must also have room for more than the cost at which a write becomes expensive.
assert CACHED_ROW_BYTES < CHEAP_WRITE_BYTES < EXPENSIVE_WRITE_BYTES, "the parser copies cached rows"

# An overlay must be written before it needs a staged write, and staging must begin before the
# overlay is so large that applying stops.
assert WRITE_BEHIND_ROWS < STAGED_ROWS and STAGED_BYTES < OVERLAY_BYTES

# Slow subscribers must be disconnected before they hold so much memory that other clients wait.
assert SUBSCRIBER_MEMORY_SHARE < 1 / 2, "from a half on, all clients would wait"

# The assumed memory of a node includes the smallest cache, so it must be larger than that cache.
assert MIN_CACHE_BYTES < NODE_BYTES, "that includes the cache"

# --- Relations between times ----------------------------------------------------------------------

# Heartbeats must arrive within an election timeout. A follower waits for up to two such timeouts,
# and a held command must wait longer, or it would fail in every election.
assert HEARTBEAT_TICKS < ELECTION_TICKS < HOLD_NO_LEADER_S / TICK_S / 2, "holds outlast elections"

# A lease must survive one lost heartbeat, and must end before the promises on which it rests. The
# promises must end before an election timeout, or they would delay elections.
assert 2 * HEARTBEAT_TICKS * TICK_S < LEASE_S < LEASE_PROMISE_S < ELECTION_TICKS * TICK_S

# A command that was held for the longest time must have time left to be committed, and must still
# be answered before a client with the usual timeout gives up.
assert 0 < ANSWER_DEADLINE_S - HOLD_NO_LEADER_S < 5 - HOLD_LONGEST_S, "clients wait for 5 s"

# A node that keeps its clients through the longest patience must still find the events that it has
# missed, and the replies that its tickets have kept.
assert PATIENCE_S + 2 * HOLD_LONGEST_S < EVENT_RING_S < EVICT_LASTING_S, "patient nodes catch up"

# A client repeats a request during the first half of its token's life, so the last repeat must
# reach the log within the second half, even after all waits and an unnoticed freeze.
assert TOKEN_PATIENCE_S + 2 * HOLD_LONGEST_S + FREEZE_S < 0.49 * TOKEN_MS / 1000, "half for repeats"

# A stop must have time for each of its steps, and must end before Docker kills the process.
assert STOP_TRANSFER_S + HOLD_LONGEST_S + STOP_UNREAD_S < STOP_S < 10, "Docker waits for 10 s"

# A leader with a broken link must get the chance to transfer its groups before the node at the
# other end sends its clients away.
assert LEADS_INTERVAL_S + LINK_COMPARED_S < LOST_LEADER_S, "a transfer comes before the dismissal"

# A node must notice a broken link and send its clients away before their usual timeout has passed.
assert LINK_SILENT_S + LOST_LEADER_S + CUT_OFF_TICKS * TICK_S < 5, "a broken link takes at most 5 s"

# A busy leader, or a node without new events, must answer before the request is repeated. A lost
# batch must be repeated before its commands fail.
assert RELAY_BUSY_S < RELAY_SILENT_S < HOLD_LONGEST_S and EVENTS_PROGRESS_S < FOLLOW_AGAIN_S

# An election during a job's grace must not count as a stall, or the job would be delivered twice.
# A wait as long as the longest hold must count as one, because the worker may have timed out.
assert TICKET_GRACE_S + HOLD_NO_LEADER_S < TICKET_STALL_S <= HOLD_LONGEST_S, "elections double none"

# One lost heartbeat must evict no ticket, and waiting tickets must go before filled ones. A front
# must stop passing on popped elements before the leader returns them, even if their clocks drift.
assert 2 * TICKET_HEARTBEAT_S < EVICT_WAITING_S < TICKET_LEASE_S < 0.9 * EVICT_FILLED_S

# A script must have time left after its compilation, and must have no less time in a transaction.
# The scripts of a transaction must end before they block the node long enough to cause an election.
assert SCRIPT_COMPILE_S < SCRIPT_TIME_S <= TRANSACTION_SCRIPTS_S < ELECTION_TICKS * TICK_S

# Any argument of a call must fit a stored value, and any stored value must fit a result.
assert OBJECT_CALL_BYTES < OBJECT_VALUE_BYTES < OBJECT_RESULT_BYTES, "what was put can be taken"
