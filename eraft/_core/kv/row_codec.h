/* Keys and headers of DATA rows, and the digest of changes.
 *
 * Compiled modules inline these functions, mostly through row_codec.pxd. A module that makes keys
 * or digests has to call `eraft_checksum_init` first. `eraft._pure.kv.row_codec` has the formats.
 */
#ifndef ERAFT_ROWS_H
#define ERAFT_ROWS_H

#include "../wire/checksum.h"

/* u16 bucket and u32 CRC-32 of the key, after the prefix. */
#define ERAFT_KEY_HEADER_BYTES 6
/* u8 flags, u64 version, u64 expiry time. Further fields may follow: see `eraft_row_value_at`. */
#define ERAFT_ROW_HEADER_BYTES 17
#define ERAFT_ROW_FIELD_BYTES 8
/* The type of the value, in the lower bits of the flags. */
#define ERAFT_STRING 0
/* The generation: a row's key begins with it, and the digest leaves it out. */
#define ERAFT_GENERATION_BYTES 4

static inline void eraft_write_key(
    unsigned char *pos, const void *prefix, size_t prefix_size,
    int bucket, const unsigned char *key, size_t size)
{
    uint16_t bucket_bytes = __builtin_bswap16((uint16_t)bucket);
    uint32_t crc_bytes = __builtin_bswap32(eraft_crc32(0, key, size));
    memcpy(pos, prefix, prefix_size);
    pos += prefix_size;
    memcpy(pos, &bucket_bytes, 2);
    memcpy(pos + 2, &crc_bytes, 4);
    memcpy(pos + ERAFT_KEY_HEADER_BYTES, key, size);
}

/* Change the header of a row, whose flags and further fields stay. */
static inline void eraft_update_row_header(
    unsigned char *row, uint64_t version, uint64_t expiry_ms)
{
    version = __builtin_bswap64(version);
    expiry_ms = __builtin_bswap64(expiry_ms);
    memcpy(row + 1, &version, 8);
    memcpy(row + 9, &expiry_ms, 8);
}

/* Write the header of a string without further fields. */
static inline void eraft_write_row_header(
    unsigned char *pos, uint64_t version, uint64_t expiry_ms)
{
    pos[0] = ERAFT_STRING;
    eraft_update_row_header(pos, version, expiry_ms);
}

/* Return where the value begins: each of the upper 4 bits of the flags says that the header has a
 * further field. */
static inline size_t eraft_row_value_at(const unsigned char *row)
{
    size_t fields = row[0] < 16 ? 0 : (size_t)__builtin_popcount(row[0] >> 4);
    return ERAFT_ROW_HEADER_BYTES + fields * ERAFT_ROW_FIELD_BYTES;
}

static inline uint64_t eraft_row_version(const unsigned char *row)
{
    uint64_t version;
    memcpy(&version, row + 1, 8);
    return __builtin_bswap64(version);
}

static inline uint64_t eraft_row_expiry(const unsigned char *row)
{
    uint64_t expiry_ms;
    memcpy(&expiry_ms, row + 9, 8);
    return __builtin_bswap64(expiry_ms);
}

/* A change up to this size is copied together, because one call of the checksum is faster than
 * three. */
#define ERAFT_DIGEST_PIECE_BYTES 512

/* Return the digest after one more change; a deleted row is NULL. `key` has at least a
 * generation. */
static inline uint32_t eraft_digest(
    uint32_t digest, const unsigned char *key, size_t key_size,
    const unsigned char *row, size_t row_size)
{
    unsigned char piece[ERAFT_DIGEST_PIECE_BYTES];
    uint32_t sizes[2];
    key += ERAFT_GENERATION_BYTES;
    key_size -= ERAFT_GENERATION_BYTES;
    sizes[0] = (uint32_t)key_size;
    sizes[1] = row ? (uint32_t)row_size : UINT32_MAX;
    if (row && sizeof sizes + key_size + row_size <= sizeof piece) {
        memcpy(piece, sizes, sizeof sizes);
        memcpy(piece + sizeof sizes, key, key_size);
        memcpy(piece + sizeof sizes + key_size, row, row_size);
        return eraft_crc32(digest, piece, sizeof sizes + key_size + row_size);
    }
    digest = eraft_crc32(digest, (const unsigned char *)sizes, sizeof sizes);
    digest = eraft_crc32(digest, key, key_size);
    return row ? eraft_crc32(digest, row, row_size) : digest;
}

#endif
