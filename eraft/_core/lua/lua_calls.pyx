# cython: boundscheck=True, wraparound=True
"""Compiled twin of `eraft._pure.lua.lua_calls`, which has the documentation."""

import sys

from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.object cimport PyObject, PyObject_CallObject
from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_New, PyTuple_SET_ITEM

from eraft._core.lua.lua_calls_h cimport (
    eraft_lua_answer, eraft_lua_call, eraft_lua_offer, eraft_lua_reach, kept, lua_gettop,
    lua_settop, lua_State, lua_toboolean, lua_tolstring, lua_tonumber, lua_type, reached,
)

cdef extern from "lua_values.h":
    pass  # Lua loads its functions by their names

cdef enum:
    _BOOLEAN = 1
    _NUMBER = 3
    _STRING = 4

cdef object _result = None  # of the last callback; owned here while Lua copies it


cdef object _taken(lua_State *lua, int pos):
    """Return a value of Lua's stack."""
    cdef int kind = lua_type(lua, pos)
    cdef size_t size = 0
    cdef const char *data
    cdef double number
    if kind == _STRING:
        data = lua_tolstring(lua, pos, &size)
        return PyBytes_FromStringAndSize(data, <Py_ssize_t>size)
    if kind == _NUMBER:
        number = lua_tonumber(lua, pos)
        if -1e15 < number < 1e15 and <double><long long>number == number:
            return <long long>number
        return number
    if kind == _BOOLEAN:
        return lua_toboolean(lua, pos) != 0
    return None


cdef tuple _all_taken(lua_State *lua, int first):
    """Return the values of Lua's stack from that index on."""
    cdef int count = lua_gettop(lua) - first + 1, pos
    cdef tuple values = PyTuple_New(count)
    for pos in range(count):
        value = _taken(lua, first + pos)
        Py_INCREF(value)
        PyTuple_SET_ITEM(values, pos, value)
    return values


cdef PyObject *_call_python(lua_State *lua, void *callable, int *failed) noexcept:
    global _result
    try:
        _result = PyObject_CallObject(<object><PyObject *>callable, _all_taken(lua, 1))
    except BaseException as error:
        failed[0] = True
        _result = repr(error).encode(errors="replace")
    return <PyObject *>_result

eraft_lua_answer(_call_python)


cdef class _Entry:
    """A function of Lua."""

    cdef lua_State *_lua
    cdef int _number
    cdef object _error
    cdef list _offered  # what it may call

    def __call__(self, *values):
        cdef lua_State *lua = self._lua
        cdef int top = lua_gettop(lua), count
        try:
            if eraft_lua_call(lua, self._number, values) != 0:
                text = _taken(lua, -1)
                raise self._error(text.decode("latin-1") if type(text) is bytes else "")
            count = lua_gettop(lua) - top
            if count == 1:
                return _taken(lua, top + 1)
            if count == 0:
                return None
            return _all_taken(lua, top + 1)
        finally:
            lua_settop(lua, top)


cdef class Calls:
    cdef readonly object flatten_short, unpack_short
    cdef object _keep
    cdef object _wrap
    cdef object _error
    cdef list _offered

    def __init__(self, lua):
        module = sys.modules[type(lua).__module__]
        if not eraft_lua_reach(module.__file__.encode()):
            raise ImportError(f"{module.__file__} does not offer the functions of Lua")
        load = lua.execute(b"return package.loadlib")
        self._keep = load(__file__.encode(), b"eraft_lua_keep")
        self._wrap = load(__file__.encode(), b"eraft_lua_wrap")
        self.flatten_short = load(__file__.encode(), b"eraft_lua_flatten_short")
        self.unpack_short = load(__file__.encode(), b"eraft_lua_unpack_short")
        self._error = module.LuaError
        self._offered = []

    def enter(self, function):
        cdef _Entry entry = _Entry.__new__(_Entry)
        self._keep(function)
        entry._lua = reached
        entry._number = kept
        entry._error = self._error
        entry._offered = self._offered
        return entry

    def leave(self, function):
        self._offered.append(function)
        eraft_lua_offer(<void *><PyObject *>function)
        return self._wrap()
