# cython: boundscheck=True, wraparound=True
"""The guard that stops a Lua script after too many instructions or too much CPU time.

An endless script would otherwise stall its node. `eraft.scripting.runtime` makes a `Guard` for each
runtime, and calls `begin` before each script. This module connects two independent parts. The hook
in lua_guard.h checks the limits between instructions, more often than the twin's does. The
allocator in lua_tables.h prevents the slowest single instruction, the rehash of a hostile table.

The twin `eraft._pure.lua.lua_guard` documents the interface.
"""

import sys

from libc.stdint cimport int64_t

from eraft._core.lua.lua_guard_h cimport (
    Renew, end_script, eraft_lua_begin, eraft_lua_find, eraft_lua_used_s, lua_State, watched,
)


cdef extern from "lua_tables.h":
    void watch_tables(lua_State *lua, void (*on_refusal)(lua_State *, const char *) noexcept)


cdef double _call_renew(void *callable) noexcept with gil:
    return (<object>callable)()


cdef class Guard:
    cdef readonly object stop, shift, follow
    cdef lua_State *_lua
    cdef object _renew  # the hook borrows it

    def __init__(self, lua):
        path = sys.modules[type(lua).__module__].__file__
        if not eraft_lua_find(path.encode()):
            raise ImportError(f"{path} does not offer the functions of Lua")
        load = lua.execute(b"return package.loadlib")
        # This very module is loaded into Lua as a C library, for the functions of its headers.
        self.stop = load(__file__.encode(), b"eraft_lua_stop")
        if not callable(self.stop):  # nil, and the reason
            raise ImportError(f"the Lua in {path} cannot load C functions")
        self.shift = load(__file__.encode(), b"eraft_lua_shift")
        self.follow = load(__file__.encode(), b"eraft_lua_follow")
        # This call leaves the state of Lua in the C variable `watched`.
        load(__file__.encode(), b"eraft_lua_watch")()
        self._lua = watched
        watch_tables(self._lua, end_script)

    def begin(self, double instructions, double seconds, renew=None):
        cdef Renew call = NULL
        if renew is not None:
            call = _call_renew
        self._renew = renew
        eraft_lua_begin(self._lua, <int64_t>instructions, seconds, call, <void *>renew)

    def used_s(self):
        return eraft_lua_used_s()
