"""Bounds of RocksDB's disk use, as multiples of the size of its write buffer.

`rocks_options.py` configures RocksDB with them, and `eraft.node.disk.disk_budget` derives its marks
from them. They are in a file of their own, so that tools can read them without loading RocksDB.

Each level below level 0 holds a key at most once. So the disk use depends on how far level 0 grows,
how much work compactions may leave undone, and how much a running compaction stores twice.
"""

from eraft import limits

WRITE_BUFFER_BYTES = 8 * limits.MIB
"""The size of a write buffer (memtable), which should fit the CPU cache. Inserting a row takes 2.4
us in a buffer of 16 MiB, and 1.3 us in one of 4 MiB."""
LEVEL0_COMPACTION = 16
"""RocksDB compacts level 0 once that has this many files."""
LEVEL0_STALL = 24
"""RocksDB refuses writes once level 0 has this many files."""
LEVEL1 = 64
"""The target size of the level into which level 0 is compacted."""
LEVEL_GROWTH = 6
"""The size ratio of adjacent levels.

A ratio of 10, with half as many files in the first level, doubles the write amplification up to 1
GiB.
"""
TABLE_FILE = 4
"""The target size of one table file."""
COMPACTION = 16
"""The most that one compaction should read."""
COMPACTION_DEBT = 512
"""RocksDB refuses writes once this much waits to be compacted."""
MANIFEST = 1 / 4
"""The largest size of RocksDB's own journal of its files, which by default grows to 1 GiB."""
INFO_LOG = 1 / 16
"""The largest size of one of RocksDB's text logs."""
OVERHEAD_BUFFERS = 52
"""A database takes at most three times the size of its rows, plus this many write buffers, however
often rows are overwritten."""
