"""Redis's RDB encoding of values, which DUMP, RESTORE, imports and exports use.

Start with `dump_format.py`, which has the frame of a payload, and its strings and lengths.
"""
