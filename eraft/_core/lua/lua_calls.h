/* The C half of lua_calls.pyx: the functions that push values onto Lua's stack, or that Lua calls.
 *
 * Lua raises errors by longjmp, which would skip Cython's reference counting. So all code that can
 * raise one is here. lua_calls.pyx loads the exported functions with `package.loadlib`.
 */
#ifndef ERAFT_LUACALLS_H
#define ERAFT_LUACALLS_H

#include <Python.h>

#include "lua_api.h"

/* lupa cannot pass C pointers, so the setup of a runtime passes them through these variables. */
static lua_State *reached;  /* the runtime of the last keep() */
static int kept;            /* the registry index of the function of the last keep() */
static void *offered;       /* the Python object for the next wrap() */

/* Calls a Python callable with the values on Lua's stack. Returns a borrowed reference to the
 * result; after an exception, sets `failed` and returns the error's text. */
typedef PyObject *(*CallPython)(lua_State *, void *callable, int *failed);
static CallPython call_python;
/* Executes the command on Lua's stack. Returns NULL if the command is not short. */
static CallPython call_short;

static void eraft_lua_answer(CallPython call, CallPython short_call)
{
    call_python = call;
    call_short = short_call;
}

static void eraft_lua_offer(void *callable)
{
    offered = callable;
}

/* Lua reports a failed allocation by longjmp. So the functions that push values own no references,
 * and run only inside a protected call: outside of one, Lua ends the process. */

static void fail(lua_State *lua, const char *text)
{
    lua_pushlstring_(lua, text, strlen(text));
    lua_error_(lua);
}

static void push_value(lua_State *lua, PyObject *value)
{
    if (PyBytes_CheckExact(value)) {
        lua_pushlstring_(lua, PyBytes_AS_STRING(value), (size_t)PyBytes_GET_SIZE(value));
    } else if (value == Py_None) {
        lua_pushnil_(lua);
    } else if (PyBool_Check(value)) {
        lua_pushboolean_(lua, value == Py_True);
    } else {
        double number = PyFloat_AsDouble(value);
        if (number == -1.0 && PyErr_Occurred()) {
            PyErr_Clear();
            fail(lua, "a Python value has no Lua type");
        }
        lua_pushnumber_(lua, number);
    }
}

/* Push a value, or the items of a tuple. Return their number. */
static int push_values(lua_State *lua, PyObject *values)
{
    if (!PyTuple_CheckExact(values)) {
        push_value(lua, values);
        return 1;
    }
    int count = (int)PyTuple_GET_SIZE(values);
    if (!lua_checkstack_(lua, count + 1))
        fail(lua, "too many values for Lua's stack");
    for (int i = 0; i < count; i++)
        push_value(lua, PyTuple_GET_ITEM(values, i));
    return count;
}

static int call_out(lua_State *lua)
{
    int failed = 0;
    int count = push_values(lua, call_python(lua, lua_touserdata_(lua, LUA_FIRST_UPVALUE), &failed));
    return failed ? lua_error_(lua) : count;
}

/* Call the function in an upvalue with all values of the stack. */
static void call_upvalue(lua_State *lua, int upvalue, int results)
{
    lua_checkstack_(lua, 1); /* fails only at 8000 values, and Lua has spare room even then */
    lua_pushvalue_(lua, upvalue);
    lua_insert_(lua, 1);
    lua_call_(lua, lua_gettop_(lua) - 1, results);
}

/* redis.call(...). Its upvalues are the `Calls` object and the three arguments of new_command. */
static int call_command(lua_State *lua)
{
    enum { CALLS = LUA_FIRST_UPVALUE, MEMORY_KIB = CALLS - 1, SLOW = CALLS - 2, FINISH = CALLS - 3 };
    int failed = 0;
    PyObject *result = NULL;
    if (lua_gc_(lua, LUA_GCCOUNT, 0) < lua_tonumber_(lua, MEMORY_KIB))
        result = call_short(lua, lua_touserdata_(lua, CALLS), &failed);
    if (result == NULL) {
        call_upvalue(lua, SLOW, LUA_EVERY_RESULT);
    } else {
        lua_settop_(lua, 0);
        push_values(lua, result);
    }
    if (failed)
        return lua_error_(lua);
    if (lua_gettop_(lua) != 1 || lua_type_(lua, 1) == LUA_TNIL)
        call_upvalue(lua, FINISH, 1);
    return 1;
}

/* new_command(memory_kib, slow, finish): returns a redis.call. */
static int new_command(lua_State *lua)
{
    lua_pushvalue_(lua, LUA_FIRST_UPVALUE);
    lua_insert_(lua, 1);
    lua_pushcclosure_(lua, call_command, 4);
    return 1;
}

/* Return the function in the closure's upvalue, and the items of the tuple that is the argument. */
static int prepare_call(lua_State *lua)
{
    lua_pushvalue_(lua, LUA_FIRST_UPVALUE);
    return 1 + push_values(lua, lua_touserdata_(lua, 1));
}

/* Call a kept function with the items of a tuple. Return the status, as lua_pcall does. */
static int eraft_lua_call(lua_State *lua, int number, PyObject *values)
{
    lua_rawgeti_(lua, LUA_REGISTRYINDEX, number);
    lua_pushlightuserdata_(lua, values);
    int status = lua_pcall_(lua, 1, LUA_EVERY_RESULT, 0);
    return status ? status : lua_pcall_(lua, (int)PyTuple_GET_SIZE(values), LUA_EVERY_RESULT, 0);
}

/* keep(function): stores a function in Lua's registry, for `eraft_lua_call`. */
__attribute__((visibility("default"))) int eraft_lua_keep(lua_State *lua)
{
    reached = lua;
    lua_pushcclosure_(lua, prepare_call, 1);
    kept = luaL_ref_(lua, LUA_REGISTRYINDEX);
    return 0;
}

/* wrap(for_commands): returns new_command for true, and else a function that calls `offered`. */
__attribute__((visibility("default"))) int eraft_lua_wrap(lua_State *lua)
{
    lua_CFunction function = lua_toboolean_(lua, 1) ? new_command : call_out;
    lua_pushlightuserdata_(lua, offered);
    lua_pushcclosure_(lua, function, 1);
    return 1;
}

#endif
