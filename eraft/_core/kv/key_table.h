/* A compact hash table from keys to expiry times, for the keys of 128 neighbouring buckets.
 *
 * key_index.pyx keeps every key of a replica in such tables, so a cell takes only 8 bytes, or 16
 * once any key of the table expires. row_cache.pyx stores addresses in place of the expiry times.
 *
 * A key is represented by its *number*: a hash in the upper bits, and the bucket within the table
 * in the lowest 7. The table uses open addressing with linear probing. A number belongs at the cell
 * `number * cells / 2**64`, so the numbers are almost in order, and a table grows in one pass over
 * memory.
 */
#ifndef ERAFT_KEYTABLE_H
#define ERAFT_KEYTABLE_H

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#define ERAFT_KEYTABLE_BUCKETS 128

typedef struct {
    uint64_t *numbers;   /* 0 where a cell is free */
    uint64_t *expiries;  /* 0 where a key has none; NULL if no key ever had one */
    uint64_t earliest;   /* a lower bound of all expiry times; valid only with `expiries` */
    uint32_t cells;
    uint32_t count;
    uint32_t expiring; /* keys with an expiry time */
    uint32_t counts[ERAFT_KEYTABLE_BUCKETS]; /* of the keys in each bucket */
} eraft_keytable;

static inline int eraft_keytable_bucket(uint64_t number)
{
    return (int)(number % ERAFT_KEYTABLE_BUCKETS);
}

/* Return the number of a key with this hash. It is never 0. */
static inline uint64_t eraft_keytable_number(uint64_t hash, int bucket)
{
    hash -= hash % ERAFT_KEYTABLE_BUCKETS;
    return (hash ? hash : ERAFT_KEYTABLE_BUCKETS) + (uint64_t)(bucket % ERAFT_KEYTABLE_BUCKETS);
}

static inline uint32_t eraft_keytable_home(const eraft_keytable *table, uint64_t number)
{
    return (uint32_t)(((unsigned __int128)number * table->cells) >> 64);
}

/* Prefetch the cell of a number, for a lookup that follows soon. Without `always_inline`, GCC would
 * see a function without effect, and drop its calls. */
__attribute__((always_inline)) static inline void eraft_keytable_prefetch(const eraft_keytable *table, uint64_t number)
{
    uint32_t home;
    if (table->cells == 0)
        return;
    home = eraft_keytable_home(table, number);
    __builtin_prefetch(&table->numbers[home], 1);
    if (table->expiries)
        __builtin_prefetch(&table->expiries[home], 1);
}

/* Return the cell of a number, or the free one where it would be. There is always a free one. */
static inline uint32_t eraft_keytable_cell(const eraft_keytable *table, uint64_t number)
{
    uint32_t cell = eraft_keytable_home(table, number);
    while (table->numbers[cell] != number && table->numbers[cell] != 0)
        cell = cell + 1 == table->cells ? 0 : cell + 1;
    return cell;
}

static inline int eraft_keytable_has(const eraft_keytable *table, uint64_t number)
{
    return table->cells != 0 && table->numbers[eraft_keytable_cell(table, number)] != 0;
}

/* Return the expiry time of a key, 0 if it has none or is not there. */
static inline uint64_t eraft_keytable_expiry(const eraft_keytable *table, uint64_t number)
{
    if (table->expiries == NULL)
        return 0;
    return table->expiries[eraft_keytable_cell(table, number)]; /* 0 at free cells */
}

/* Forget all keys, and free their memory. */
static inline void eraft_keytable_clear(eraft_keytable *table)
{
    free(table->numbers);
    free(table->expiries);
    memset(table, 0, sizeof *table);
}

/* Move the keys to a table of `cells` cells. Return -1, without a change, if there is no memory. */
static inline int eraft_keytable_resize(eraft_keytable *table, uint32_t cells)
{
    eraft_keytable old = *table;
    uint64_t *numbers = calloc(cells, sizeof *numbers);
    uint64_t *expiries = old.expiries ? calloc(cells, sizeof *expiries) : NULL;
    uint32_t i, cell;
    if (numbers == NULL || (old.expiries && expiries == NULL)) {
        free(numbers);
        free(expiries);
        return -1;
    }
    table->numbers = numbers;
    table->expiries = expiries;
    table->cells = cells;
    for (i = 0; i < old.cells; i++) {
        if (old.numbers[i] == 0)
            continue;
        cell = eraft_keytable_cell(table, old.numbers[i]);
        numbers[cell] = old.numbers[i];
        if (expiries)
            expiries[cell] = old.expiries[i];
    }
    free(old.numbers);
    free(old.expiries);
    return 0;
}

/* Add a key, or give it another expiry time. Return -1 if there is no memory. */
static inline int eraft_keytable_put(eraft_keytable *table, uint64_t number, uint64_t expiry)
{
    uint32_t cell;
    if ((uint64_t)table->count * 4 >= (uint64_t)table->cells * 3
        && eraft_keytable_resize(table, table->cells + table->cells / 2 + 4) < 0)
        return -1;
    if (expiry != 0) {
        if (table->expiries == NULL) {
            table->expiries = calloc(table->cells, sizeof *table->expiries);
            if (table->expiries == NULL)
                return -1;
            table->earliest = expiry;
        }
        if (expiry < table->earliest)
            table->earliest = expiry;
    }
    cell = eraft_keytable_cell(table, number);
    if (table->numbers[cell] == 0) {
        table->numbers[cell] = number;
        table->count++;
        table->counts[eraft_keytable_bucket(number)]++;
    }
    if (table->expiries) {
        table->expiring += (uint32_t)(expiry != 0) - (uint32_t)(table->expiries[cell] != 0);
        table->expiries[cell] = expiry;
    }
    return 0;
}

static inline void eraft_keytable_remove(eraft_keytable *table, uint64_t number)
{
    uint32_t hole, cell, home;
    if (table->count == 0)
        return;
    hole = eraft_keytable_cell(table, number);
    if (table->numbers[hole] == 0)
        return;
    table->count--;
    table->counts[eraft_keytable_bucket(number)]--;
    if (table->expiries)
        table->expiring -= table->expiries[hole] != 0;
    /* Backward-shift deletion: move a later key into the hole, unless its home is behind the
     * hole. */
    for (cell = hole;;) {
        cell = cell + 1 == table->cells ? 0 : cell + 1;
        if (table->numbers[cell] == 0)
            break;
        home = eraft_keytable_home(table, table->numbers[cell]);
        if (hole <= cell ? (hole < home && home <= cell) : (hole < home || home <= cell))
            continue;
        table->numbers[hole] = table->numbers[cell];
        if (table->expiries)
            table->expiries[hole] = table->expiries[cell];
        hole = cell;
    }
    table->numbers[hole] = 0;
    if (table->expiries)
        table->expiries[hole] = 0;
    if (table->count == 0)
        eraft_keytable_clear(table);
    else if (table->cells > 16 && table->count < table->cells / 4)
        (void)eraft_keytable_resize(table, table->cells / 2); /* without memory, it stays large */
}

/* Forget the keys of some buckets, counted from the first of the table. */
static inline void eraft_keytable_drop(eraft_keytable *table, int first, int last)
{
    uint32_t cell = 0, wanted = 0;
    int bucket;
    for (bucket = first; bucket <= last; bucket++)
        wanted += table->counts[bucket];
    if (wanted == table->count) {
        eraft_keytable_clear(table);
        return;
    }
    while (wanted != 0) {
        uint64_t number = table->numbers[cell];
        bucket = eraft_keytable_bucket(number);
        if (number != 0 && first <= bucket && bucket <= last) {
            eraft_keytable_remove(table, number); /* others may move here, or to the end */
            wanted--;
        } else {
            cell++;
        }
        if (cell >= table->cells)
            cell = 0;
    }
}

/* Return the number of keys that are not due at this time, in the buckets whose byte is 1. */
static inline uint32_t eraft_keytable_live(
    eraft_keytable *table, const unsigned char *wanted, uint64_t now)
{
    uint32_t live = 0, i;
    uint64_t earliest = UINT64_MAX;
    int bucket;
    for (bucket = 0; bucket < ERAFT_KEYTABLE_BUCKETS; bucket++)
        if (wanted[bucket] == 1)
            live += table->counts[bucket];
    if (live == 0 || table->expiries == NULL || now < table->earliest)
        return live;
    for (i = 0; i < table->cells; i++) {
        /* 0 wraps around to "never": a branch on free cells would be mispredicted half the time. */
        uint64_t last_live = table->expiries[i] - 1;
        earliest = last_live < earliest ? last_live : earliest;
        if (last_live < now)
            live -= wanted[eraft_keytable_bucket(table->numbers[i])] == 1;
    }
    table->earliest = earliest + (earliest != UINT64_MAX);
    return live;
}

#endif
