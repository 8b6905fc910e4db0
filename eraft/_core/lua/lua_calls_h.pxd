# distutils: depends = eraft/_core/lua/lua_api.h
"""Declarations of lua_calls.h."""

from cpython.object cimport PyObject


cdef extern from "lua_calls.h":
    ctypedef struct lua_State:
        pass

    int lua_gettop "lua_gettop_"(lua_State *lua) noexcept
    void lua_settop "lua_settop_"(lua_State *lua, int top) noexcept
    int lua_toboolean "lua_toboolean_"(lua_State *lua, int pos) noexcept
    const char *lua_tolstring "lua_tolstring_"(lua_State *lua, int pos, size_t *size) noexcept
    double lua_tonumber "lua_tonumber_"(lua_State *lua, int pos) noexcept
    int lua_type "lua_type_"(lua_State *lua, int pos) noexcept

    lua_State *reached
    int kept
    ctypedef PyObject *(*CallPython)(lua_State *lua, void *callable, int *failed) noexcept

    void eraft_lua_answer(CallPython call, CallPython short_call) noexcept
    int eraft_lua_call(lua_State *lua, int number, tuple values) noexcept
    void eraft_lua_offer(void *callable) noexcept
    bint eraft_lua_find(const char *path) noexcept
