"""The execution of reads, scripts and unbounded transactions, for both modes.

An unbounded transaction is one that might meet a limit half-way. A transport (`clients/cluster/` or
`relay_leader/`) brings the commands and takes the replies, with its own queues and encoding. The
rules here know no connection, so both modes share them. Other writes do not pass here: they go from
`admission/` into the log.

reading.py            a read of keys, whole or in slices
write_sets.py         a request on a write set: its token, its refusal at a limit, its log command
transaction_calls.py  the commands of such a transaction
invocation.py         one call of a script or function
caller.py             the user for whom these run
"""
