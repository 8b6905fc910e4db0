"""The options with which `RocksStore` opens and uses RocksDB, each with its reason.

The sizes that bound the use of the disk are in `rocks_bounds.py`.
"""

from rocksdict import (
    BlockBasedOptions,
    BottommostLevelCompaction,
    Cache,
    CompactOptions,
    DBCompressionType,
    Options,
    ReadOptions,
    WriteOptions,
)

from eraft import limits
from eraft.storage import rocks_bounds as bounds

WRITE_BUFFERS = 3
"""The number of write buffers: one is filled, one is flushed and one is spare. With only two,
writes would have to wait for a flush."""
ARENA_BLOCKS = 32
"""A write buffer is allocated in this many blocks, each smaller than limits.OWN_PAGES_BYTES.

The heap reuses blocks of that size. New blocks would cause page faults, with which writing rows of
1 KiB takes 50% longer.
"""
MEMORY_FILTER = 0.02
"""The share of a write buffer for its Bloom filter, which saves up to 2 us per read."""
BLOCK_CACHE_BYTES = limits.MIN_CACHE_BYTES // 2
"""The size of RocksDB's block cache. The rest of `cache_bytes` goes to the row cache. The kernel
caches the files too, so a block cache of ten times this size makes reads no faster."""
BLOOM_BITS_PER_KEY = 10
INFO_LOG_FILES = 2
BLOB_BYTES = 4 * limits.KIB
"""Values from this size on are in blob files, of which compactions rewrite only the oldest.

In the LSM tree they would be written three times as often, and the log's syncs would wait for that.
The price: an uncached read takes twice as long, as rocksdict computes a blob's CRC-32C in software.
"""
BLOB_RENEWED = 0.1
"""The share of the blob files, the oldest ones, from which compactions remove obsolete values."""
BLOB_RENEWED_IF_DEAD = 0.33
"""Replaces BLOB_RENEWED while a third of the blobs are obsolete. Otherwise overwrites would exceed
the bound on disk use."""

BYTES_PER_SYNC = 256 * limits.KIB
"""RocksDB writes a new file back to the disk in pieces of this size. If it did so all at once, the
log's next sync would have to wait."""


def database_options(cache: Cache, write_buffer_bytes: int) -> Options:
    """Return the settings of the database: little memory, bounded disk use."""
    table = BlockBasedOptions()
    table.set_block_cache(cache)
    table.set_bloom_filter(BLOOM_BITS_PER_KEY, False)
    # In the block cache, data blocks would evict indexes and filters. A random read would then take
    # 96 us instead of 5 us.
    table.set_cache_index_and_filter_blocks(False)
    options = Options(raw_mode=True)
    options.create_if_missing(True)
    options.set_block_based_table_factory(table)
    options.set_write_buffer_size(write_buffer_bytes)
    options.set_max_write_buffer_number(WRITE_BUFFERS)
    options.set_arena_block_size(write_buffer_bytes // ARENA_BLOCKS)
    options.set_memtable_prefix_bloom_ratio(MEMORY_FILTER)
    options.set_memtable_whole_key_filtering(True)
    # Insert hints (see `write_options`) need this. Its weaker guarantees matter only if several
    # threads write.
    options.set_unordered_write(True)
    # This keeps most of the rows in the last level, whatever their number.
    options.set_level_compaction_dynamic_level_bytes(True)
    options.set_level_zero_file_num_compaction_trigger(bounds.LEVEL0_COMPACTION)
    options.set_level_zero_slowdown_writes_trigger(bounds.LEVEL0_STALL)
    options.set_level_zero_stop_writes_trigger(bounds.LEVEL0_STALL)
    options.set_max_bytes_for_level_base(bounds.LEVEL1 * write_buffer_bytes)
    options.set_max_bytes_for_level_multiplier(bounds.LEVEL_GROWTH)
    options.set_target_file_size_base(bounds.TABLE_FILE * write_buffer_bytes)
    options.set_max_compaction_bytes(bounds.COMPACTION * write_buffer_bytes)
    options.set_soft_pending_compaction_bytes_limit(bounds.COMPACTION_DEBT * write_buffer_bytes)
    options.set_hard_pending_compaction_bytes_limit(bounds.COMPACTION_DEBT * write_buffer_bytes)
    options.set_enable_blob_files(True)
    options.set_min_blob_size(BLOB_BYTES)
    options.set_blob_file_size(write_buffer_bytes)
    options.set_enable_blob_gc(True)
    options.set_blob_gc_age_cutoff(BLOB_RENEWED)
    options.set_max_manifest_file_size(int(bounds.MANIFEST * write_buffer_bytes))
    options.set_compression_type(DBCompressionType.none())  # LZ4 doubles the time of a bulk load
    options.set_bytes_per_sync(BYTES_PER_SYNC)
    # Otherwise the end of a scan deletes the files that it has pinned, on the event loop.
    options.set_avoid_unnecessary_blocking_io(True)
    options.set_max_open_files(limits.DATABASE_FILES)
    options.set_max_log_file_size(int(bounds.INFO_LOG * write_buffer_bytes))
    options.set_keep_log_file_num(INFO_LOG_FILES)
    options.set_stats_dump_period_sec(0)
    options.set_stats_persist_period_sec(0)
    return options


def scan_options(verify: bool) -> ReadOptions:
    options = ReadOptions()
    options.set_verify_checksums(verify)
    # A scan would evict hot blocks from the cache. (The type stub lacks the argument.)
    options.fill_cache(False)  # type: ignore[call-arg]
    return options


def compact_options(*, last_level_too: bool) -> CompactOptions:
    """Return the settings of a manual compaction, beside which automatic ones may run."""
    options = CompactOptions()
    options.set_exclusive_manual_compaction(False)
    if last_level_too:
        options.set_bottommost_level_compaction(BottommostLevelCompaction.force_optimized())
    return options


def write_options(hints: bool) -> WriteOptions:
    """Return the settings of a batch.

    With `hints`, RocksDB searches the position of each row from that of the previous one. That
    takes a third off the write of sorted rows. If such a batch also deletes ranges, RocksDB
    crashes.
    """
    options = WriteOptions()
    options.disable_wal = True  # type: ignore[method-assign,assignment]
    options.no_slowdown = True
    options.memtable_insert_hint_per_batch = hints
    return options
