/* The smallest parts of RESP: reading lengths, and writing numbers and bulk strings.
 *
 * The parser, the handlers and the encoders inline these functions through resp_h.pxd. The writers
 * check no bounds: callers make room first, by ERAFT_LINE_BYTES or `eraft_bulk_bytes`.
 */
#ifndef ERAFT_RESP_H
#define ERAFT_RESP_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* Room for a mark, a sign, 20 digits and CR LF. */
#define ERAFT_LINE_BYTES 24

/* Read up to 18 digits without leading zeros, then CR LF. Return where that
 * ends, NULL if it is incomplete or has another form. */
static inline const unsigned char *eraft_read_length(
    const unsigned char *pos, const unsigned char *end, int64_t *length)
{
    const unsigned char *last;
    int64_t number;
    if (pos >= end || *pos < '0' || *pos > '9')
        return NULL;
    number = *pos - '0';
    last = pos + (number ? 18 : 1);
    for (pos++; pos < end && pos < last && *pos >= '0' && *pos <= '9'; pos++)
        number = number * 10 + (*pos - '0');
    if (end - pos < 2 || pos[0] != '\r' || pos[1] != '\n')
        return NULL;
    *length = number;
    return pos + 2;
}

/* Write mark, number and CR LF; return where that ends. */
static inline unsigned char *eraft_write_number(
    unsigned char *pos, unsigned char mark, uint64_t number, int negative)
{
    unsigned char digits[20];
    int count = 0;
    do {
        digits[count++] = (unsigned char)('0' + number % 10);
        number /= 10;
    } while (number);
    *pos++ = mark;
    if (negative)
        *pos++ = '-';
    while (count)
        *pos++ = digits[--count];
    *pos++ = '\r';
    *pos++ = '\n';
    return pos;
}

static inline unsigned char *eraft_write_length(
    unsigned char *pos, unsigned char mark, size_t length)
{
    return eraft_write_number(pos, mark, length, 0);
}

/* Return the encoded size of a bulk string. */
static inline size_t eraft_bulk_bytes(size_t length)
{
    size_t digits = 1, rest = length;
    while (rest >= 10) {
        rest /= 10;
        digits++;
    }
    return 1 + digits + 2 + length + 2;
}

static inline unsigned char *eraft_write_bulk(
    unsigned char *pos, const void *data, size_t length)
{
    pos = eraft_write_length(pos, '$', length);
    memcpy(pos, data, length);
    memcpy(pos + length, "\r\n", 2);
    return pos + length + 2;
}

/* Pack the start and end of a GETRANGE into its reply shape, as eraft.fast_syntax.range_shape
 * does. */
static inline int64_t eraft_range_shape(int shape, int64_t start, int64_t end)
{
    return (int64_t)((uint64_t)end << 32 | ((uint64_t)start & 0xFFFFFF) << 8 | (uint64_t)shape);
}

#endif
