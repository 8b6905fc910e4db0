/* The part of the C API of Lua 5.1 that eraft uses.
 *
 * lupa contains Lua, but ships neither headers nor a library to link with. So each function in
 * LUA_FUNCTIONS becomes a pointer, named with a trailing underscore, which `eraft_lua_find` looks
 * up in lupa's module. The other headers of this folder include only this one, never each other.
 */
#ifndef ERAFT_LUAAPI_H
#define ERAFT_LUAAPI_H

#include <dlfcn.h>
#include <stddef.h>

typedef struct lua_State lua_State;
typedef void *(*lua_Alloc)(void *data, void *block, size_t before, size_t size);
typedef int (*lua_CFunction)(lua_State *lua);
typedef void (*lua_Hook)(lua_State *lua, void *activation);

enum { LUA_TNIL = 0, LUA_TNUMBER = 3, LUA_TSTRING = 4, LUA_TTABLE = 5 };
#define LUA_REGISTRYINDEX (-10000)
#define LUA_FIRST_UPVALUE (-10003)
#define LUA_EVERY_RESULT (-1)
#define LUA_GCCOUNT 3
#define LUA_MASKCOUNT 8

#define LUA_FUNCTIONS(DO) \
    DO(void, lua_call, (lua_State *, int args, int results)) \
    DO(int, lua_checkstack, (lua_State *, int count)) \
    DO(void, lua_createtable, (lua_State *, int items, int fields)) \
    DO(int, lua_error, (lua_State *)) \
    DO(int, lua_gc, (lua_State *, int what, int data)) \
    DO(lua_Alloc, lua_getallocf, (lua_State *, void **data)) \
    DO(int, lua_gettop, (lua_State *)) \
    DO(void, lua_insert, (lua_State *, int pos)) \
    DO(size_t, lua_objlen, (lua_State *, int pos)) \
    DO(int, lua_pcall, (lua_State *, int args, int results, int handler)) \
    DO(void, lua_pushboolean, (lua_State *, int)) \
    DO(void, lua_pushcclosure, (lua_State *, lua_CFunction, int upvalues)) \
    DO(void, lua_pushlightuserdata, (lua_State *, void *)) \
    DO(void, lua_pushlstring, (lua_State *, const char *, size_t)) \
    DO(void, lua_pushnil, (lua_State *)) \
    DO(void, lua_pushnumber, (lua_State *, double)) \
    DO(void, lua_pushstring, (lua_State *, const char *)) \
    DO(void, lua_pushvalue, (lua_State *, int pos)) \
    DO(void, lua_rawget, (lua_State *, int pos)) \
    DO(void, lua_rawgeti, (lua_State *, int pos, int number)) \
    DO(void, lua_rawset, (lua_State *, int pos)) \
    DO(void, lua_rawseti, (lua_State *, int, int)) \
    DO(void, lua_replace, (lua_State *, int pos)) \
    DO(void, lua_setallocf, (lua_State *, lua_Alloc, void *data)) \
    DO(int, lua_sethook, (lua_State *, lua_Hook, int mask, int count)) \
    DO(void, lua_settop, (lua_State *, int)) \
    DO(int, lua_toboolean, (lua_State *, int pos)) \
    DO(const char *, lua_tolstring, (lua_State *, int pos, size_t *)) \
    DO(double, lua_tonumber, (lua_State *, int pos)) \
    DO(void *, lua_touserdata, (lua_State *, int pos)) \
    DO(int, lua_type, (lua_State *, int pos)) \
    DO(const char *, luaL_checklstring, (lua_State *, int, size_t *)) \
    DO(int, luaL_ref, (lua_State *, int table))

#define DECLARE(result, name, parameters) static result (*name##_) parameters;
#define FIND(result, name, parameters) && (*(void **)&name##_ = dlsym(module, #name))

LUA_FUNCTIONS(DECLARE)

/* Look up all functions in lupa's module, which is already loaded from `path`. Return 0 if one is
 * missing. Each compiled module has its own pointers, so each has to call this. */
static int eraft_lua_find(const char *path)
{
    void *module = dlopen(path, RTLD_NOW | RTLD_NOLOAD);
    return module != NULL LUA_FUNCTIONS(FIND);
}

#endif
