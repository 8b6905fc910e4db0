"""Bounds of RocksDB's disk use, in write buffers. Tools read them without loading RocksDB.

Each level below the first has a key at most once. So the bound depends on how far the first level
grows, how much work compactions may leave undone, and how much a running compaction stores twice.
"""

from eraft import limits

WRITE_BUFFER_BYTES = 8 * limits.MIB
"""Small enough for the CPU cache: a row costs 2.4 us in one of 16 MiB, 1.3 us in one of 4."""
LEVEL0_COMPACTION = 16
LEVEL0_STALL = 24
LEVEL1 = 64
LEVEL_GROWTH = 6
"""The size ratio of adjacent levels.

A ratio of 10, with half as many files in the first level, doubles the write amplification up to 1
GiB.
"""
TABLE_FILE = 4
COMPACTION = 16
COMPACTION_DEBT = 512
MANIFEST = 1 / 4
"""RocksDB's own journal of its files, which would grow to 1 GiB."""
INFO_LOG = 1 / 16
OVERHEAD_BUFFERS = 52
"""A database takes at most three times its rows and this, in write buffers, however often rows are
overwritten."""
