# distutils: depends = eraft/_core/lua/lua_api.h
"""Declarations of lua_guard.h."""

from libc.stdint cimport int64_t


cdef extern from "lua_guard.h":
    ctypedef struct lua_State:
        pass

    ctypedef double (*Renew)(void *callable) noexcept

    lua_State *watched
    bint eraft_lua_find(const char *path) noexcept
    void eraft_lua_begin(
        lua_State *lua, int64_t instructions, double seconds, Renew renew, void *callable
    ) noexcept
    void end_script(lua_State *lua, const char *reason) noexcept
    double eraft_lua_used_s() noexcept
