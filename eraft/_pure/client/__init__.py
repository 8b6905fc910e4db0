"""A client's commands on the fast path: sockets, the RESP parser, write batches, replies.

These modules and their twins share some words. A command is in *canonical form* if it is encoded as
in the log: a RESP array of strings, with its name in upper case. A *pending reply* is a placeholder
in a connection's queue, which keeps the replies in the order of the requests. The *shape* of a read
says how its rows become its reply (`eraft.fast_syntax.ReplyShape`), and a write has the shape 0.
The *values* of a command are the strings or elements that its reply may have, for which the node
reserves memory.

An *inspector* is a Python function that works out the syntax of a single call, for a command that
the table of fast-path commands cannot describe.

The log has a transaction as `_EXEC key watched commands`. It is named `_EXEC_VALUE` if its first
command returns one value, and all others are bounded (`eraft.shardkv.transactions`).
"""
