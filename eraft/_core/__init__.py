"""Cython for the work on each byte or command.

A write passes the folders in this order: `client` reads and parses it, `log` appends and syncs its
entry, `wire` frames the entry for the followers, and `kv` applies it. `lua` serves scripts.

Most modules have a twin at the same path in `eraft._pure`, and other layers get one of the two from
`eraft._impl`. The twin documents what each function does. The comments here explain how the
compiled code does it, and the parts that have no twin.

The four hot paths: log append (`log/entry_log`), commit index (`log/commit`), key hash
(`wire/hashing`) and wire framing (`wire/frames`, and `client/resp` for RESP).

A `Bulk` is a pointer and a size. It borrows its bytes, so their owner has to stay alive. The
docstrings of the packages in `eraft._pure` define the words that both twins use.
"""
