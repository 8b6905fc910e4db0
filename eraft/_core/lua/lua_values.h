/* Fast paths for two conversions that job libraries need for each job: a script's reply into a flat
 * list, and MessagePack into Lua values.
 *
 * lua_calls.pyx loads both functions into Lua. values.lua and cmsgpack.lua, which have the rules,
 * try them first. For a long, rare or malformed value they return nothing, and those files convert
 * it. So no call takes long, which matters because the guard cannot stop a C function.
 */
#ifndef ERAFT_LUAVALUES_H
#define ERAFT_LUAVALUES_H

#include <stdint.h>
#include <string.h>

#include "lua_api.h"

#define SHORT_BYTES 4096 /* of a string */
#define SHORT_VALUES 256 /* of a flat list */
#define SHORT_DEPTH 8

enum { SCALAR_TAG = 1, LIST_TAG = 3 };

/* Replies */

/* Whether a table has none of the fields that make it another reply than a list. */
static int is_list(lua_State *lua, int table)
{
    static const char *const fields[] = {
        "err", "ok", "double", "big_number", "verbatim_string", "map", "set",
    };
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        lua_pushlstring_(lua, fields[i], strlen(fields[i]));
        lua_rawget_(lua, table);
        if (lua_toboolean_(lua, -1))
            return 0;
        lua_settop_(lua, -2);
    }
    return 1;
}

/* Flatten the value on top of the stack, below which the caller has pushed SCALAR_TAG. A scalar
 * stays as it is. For a list, the two become LIST_TAG and its length, and its flattened items
 * follow. Return 0 if the value is not short and simple. */
static int flatten_top(lua_State *lua, int depth)
{
    int top = lua_gettop_(lua), type = lua_type_(lua, top), count = 0;
    if (top > SHORT_VALUES)
        return 0;
    if (type != LUA_TTABLE)
        return type == LUA_TNUMBER || (type == LUA_TSTRING && lua_objlen_(lua, top) <= SHORT_BYTES);
    if (depth == SHORT_DEPTH || !is_list(lua, top))
        return 0;
    for (;; count++) {
        lua_pushnumber_(lua, SCALAR_TAG);
        lua_rawgeti_(lua, top, count + 1);
        if (lua_type_(lua, -1) == LUA_TNIL)
            break;
        if (!flatten_top(lua, depth + 1))
            return 0;
    }
    lua_settop_(lua, -3);
    lua_pushnumber_(lua, LIST_TAG);
    lua_replace_(lua, top - 1);
    lua_pushnumber_(lua, count);
    lua_replace_(lua, top);
    return 1;
}

/* flatten_short(reply): returns the flat list of nested lists of numbers and strings */
__attribute__((visibility("default"))) int eraft_lua_flatten_short(lua_State *lua)
{
    lua_settop_(lua, 1);
    if (!lua_checkstack_(lua, SHORT_VALUES + 2))
        return 0;
    lua_pushnumber_(lua, SCALAR_TAG);
    lua_pushvalue_(lua, 1);
    return flatten_top(lua, 0) ? lua_gettop_(lua) - 1 : 0;
}

/* MessagePack. Each function pushes the value that it reads, or returns 0. */

typedef struct {
    lua_State *lua;
    const unsigned char *pos, *end;
} Message;

static int read_value(Message *message, int depth);

static int read_number(Message *message, double number)
{
    lua_pushnumber_(message->lua, number);
    return number == number; /* cmsgpack.lua gives every NaN the same sign */
}

static int read_text(Message *message, uint64_t size)
{
    if (size > (uint64_t)(message->end - message->pos))
        return 0;
    lua_pushlstring_(message->lua, (const char *)message->pos, size);
    message->pos += size;
    return 1;
}

static int read_table(Message *message, uint64_t count, int is_map, int depth)
{
    lua_State *lua = message->lua;
    if (depth == SHORT_DEPTH)
        return 0;
    lua_createtable_(lua, 0, 0); /* with a size, `next` and `#` could give other results */
    for (uint64_t n = 1; n <= count; n++) {
        if (!is_map)
            lua_pushnumber_(lua, (double)n);
        else if (!read_value(message, depth + 1) || lua_type_(lua, -1) != LUA_TSTRING)
            return 0;
        if (!read_value(message, depth + 1))
            return 0;
        lua_rawset_(lua, -3);
    }
    return 1;
}

static int read_value(Message *message, int depth)
{
    /* For each type byte, the size of the number or length that follows it. */
    static const unsigned char sizes[256] = {
        [0xcb] = 8, [0xcc] = 1, [0xcd] = 2, [0xce] = 4, [0xd9] = 1, [0xda] = 2, [0xdc] = 2, [0xde] = 2,
    };
    uint64_t number = 0;
    double real;
    if (message->pos == message->end || message->end - message->pos <= sizes[*message->pos])
        return 0;
    int first = *message->pos++;
    for (int i = 0; i < sizes[first]; i++)
        number = number << 8 | *message->pos++;
    switch (first) {
    case 0x00 ... 0x7f:
    case 0xe0 ... 0xff:
        return read_number(message, (signed char)first);
    case 0x80 ... 0x9f:
        return read_table(message, first & 0x0f, first < 0x90, depth);
    case 0xa0 ... 0xbf:
        return read_text(message, first & 0x1f);
    case 0xc0:
        lua_pushnil_(message->lua);
        return 1;
    case 0xc2 ... 0xc3:
        lua_pushboolean_(message->lua, first == 0xc3);
        return 1;
    case 0xcb:
        memcpy(&real, &number, sizeof real);
        return read_number(message, real);
    case 0xcc ... 0xce:
        return read_number(message, (double)number);
    case 0xd9 ... 0xda:
        return read_text(message, number);
    case 0xdc:
    case 0xde:
        return read_table(message, number, first == 0xde, depth);
    default:
        return 0;
    }
}

/* unpack_short(s): decodes a message that consists of exactly one value */
__attribute__((visibility("default"))) int eraft_lua_unpack_short(lua_State *lua)
{
    size_t size;
    if (lua_type_(lua, 1) != LUA_TSTRING || !lua_checkstack_(lua, 2 * SHORT_DEPTH + 1))
        return 0;
    const unsigned char *start = (const unsigned char *)lua_tolstring_(lua, 1, &size);
    Message message = {lua, start, start + size};
    return size <= SHORT_BYTES && read_value(&message, 0) && message.pos == message.end;
}

#endif
