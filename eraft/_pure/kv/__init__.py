"""Keys and rows: their encoding, the key index, and the compiled handlers of commands.

These modules and their twins share some words. The *declared function* of a command is its
definition in Python, in `eraft.shardkv.commands`. A compiled handler raises `SlowPath` to leave a
command to that function. A *DATA row* is the row of a client's key. A *full key* is the same as a
row key (`row_codec`). A value is *paged* if its row refers to further rows. A row is *large* if it
exceeds limits.CACHED_ROW_BYTES. A key is *due* once its expiry time has passed. A write *signals* a
key for which tickets wait, so that these are served next.
"""
