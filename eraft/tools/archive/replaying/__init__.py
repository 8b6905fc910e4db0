"""The replay of an archive by a node's own state machine, without a node.

machine.py       one group, from a base on, with the checks of its digests
extraction.py    all groups at one moment, and the buckets that each has then
commands.py      the clients' commands in the entries, and the positions before them
pushes.py        the pushes to a list that have taken effect
verification.py  the checks of a whole archive
"""
