/* An allocator for Lua that refuses to grow a table whose rehash would take too long.
 *
 * No hook runs while Lua moves the items of a table to a larger one. The hash of a numeric key
 * depends only on its bits and the table's size. So a script can choose numbers that all collide,
 * and a single rehash takes seconds. Therefore lua_guard.pyx installs this allocator with
 * `watch_tables`. Before it allocates a large table, it counts the collisions that the keys of each
 * existing large table would have at the new size.
 *
 * Lua does not tell an allocator what a block is for, and a string can have the size of a table. So
 * the padding of each item gets a stamp. Lua never writes there in a table; any other content
 * overwrites the stamps.
 */
#ifndef ERAFT_LUATABLES_H
#define ERAFT_LUATABLES_H

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "lua_api.h"

typedef void (*OnRefusal)(lua_State *lua, const char *reason);

/* An item of a table in Lua 5.1, whose layout is final. */
typedef struct {
    double value;
    int value_type;
    double key;
    int key_type;
    uint32_t stamp; /* padding for Lua */
    void *next;
} Item;

#define LARGE_TABLE 8192 /* items; smaller ones are moved within 20 ms in any case */
#define LARGE_TABLES 288 /* more than fit into the memory of a long script */
#define COMPARISONS 10000000 /* take about 20 ms */

typedef struct {
    lua_Alloc alloc; /* Lua's own */
    void *data;
    lua_State *lua;
    OnRefusal on_refusal;
    Item *tables[LARGE_TABLES]; /* the items of all large tables */
    size_t sizes[LARGE_TABLES];
} Memory;

/* Whether a block of this size may be a large table, whose number of items is a power of two. */
static int has_items(size_t bytes)
{
    size_t count = bytes / sizeof(Item);
    return count >= LARGE_TABLE && (count & (count - 1)) == 0 && count * sizeof(Item) == bytes;
}

/* Return the stamp of a runtime. Data from clients cannot know it. */
static uint32_t stamp_of(const Memory *memory)
{
    return (uint32_t)(uintptr_t)memory | 1;
}

static int is_table(const Memory *memory, const Item *items, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (items[i].stamp != stamp_of(memory))
            return 0;
    return 1;
}

/* Whether the numeric keys of these items would collide too often in a table of `size` items. */
static int crowds(const Item *items, size_t count, size_t size)
{
    uint32_t *positions = calloc(size, sizeof *positions);
    uint64_t comparisons = 0;
    if (positions == NULL)
        return 1;
    for (size_t i = 0; i < count; i++) {
        uint32_t bits[2];
        if (items[i].value_type == LUA_TNIL || items[i].key_type != LUA_TNUMBER)
            continue;
        memcpy(bits, &items[i].key, sizeof bits);
        comparisons += positions[(bits[0] + bits[1]) % (size - 1)]++;
    }
    free(positions);
    return comparisons > COMPARISONS;
}

static void *allocate(void *data, void *block, size_t before, size_t size)
{
    Memory *memory = data;
    void *result;
    int i;
    if (block == NULL && has_items(size)) {
        for (i = 0; i < LARGE_TABLES; i++)
            if (memory->tables[i] && is_table(memory, memory->tables[i], memory->sizes[i])
                && crowds(memory->tables[i], memory->sizes[i], size / sizeof(Item))) {
                memory->on_refusal(
                    memory->lua, "the numeric keys of a table have more than 10000000 hash collisions");
                return NULL;
            }
    }
    if (block != NULL && has_items(before)) {
        for (i = 0; i < LARGE_TABLES; i++)
            if (memory->tables[i] == block)
                memory->tables[i] = NULL;
    }
    result = memory->alloc(memory->data, block, before, size);
    if (block == NULL && result != NULL && has_items(size)) {
        for (size_t n = 0; n < size / sizeof(Item); n++)
            ((Item *)result)[n].stamp = stamp_of(memory);
        for (i = 0; i < LARGE_TABLES && memory->tables[i]; i++)
            ;
        if (i < LARGE_TABLES) {
            memory->tables[i] = result;
            memory->sizes[i] = size / sizeof(Item);
        }
    }
    if (block == memory->lua && size == 0)
        free(memory); /* Lua frees its state last */
    return result;
}

/* Install the allocator in a runtime. It calls `on_refusal` before it refuses a table. */
static void watch_tables(lua_State *lua, OnRefusal on_refusal)
{
    Memory *memory = calloc(1, sizeof *memory);
    if (memory == NULL)
        return;
    memory->alloc = lua_getallocf_(lua, &memory->data);
    memory->lua = lua;
    memory->on_refusal = on_refusal;
    lua_setallocf_(lua, allocate, memory);
}

#endif
