"""A client's commands on the fast path: sockets, the RESP parser, write batches, replies.

`eraft._pure.client` defines the words that these modules share.
"""
