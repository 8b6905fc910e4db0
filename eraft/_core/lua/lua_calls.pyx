# cython: boundscheck=True, wraparound=True
"""Calls between Python and Lua, directly on Lua's stack.

`eraft.scripting.runtime` uses them to start a script, and to give it `redis.call`. lupa would make
Python objects for each call. Here, the arguments of a short command reach `fast_calls` as pointers
into Lua's strings. This file only reads the stack; lua_calls.h has the code that pushes values.

The twin `eraft._pure.lua.lua_calls` documents the interface.
"""

import sys

from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.object cimport PyObject, PyObject_CallObject
from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_New, PyTuple_SET_ITEM

from eraft._core.kv.row_codec cimport Bulk, digits_of
from eraft._core.lua.fast_calls cimport CallsBase
from eraft._core.lua.lua_calls_h cimport (
    eraft_lua_answer, eraft_lua_call, eraft_lua_find, eraft_lua_offer, kept, lua_gettop,
    lua_settop, lua_State, lua_toboolean, lua_tolstring, lua_tonumber, lua_type, reached,
)
from eraft._core.wire.resp_h cimport ERAFT_LINE_BYTES

cdef extern from "lua_values.h":
    pass  # Lua loads its functions by their names

cdef enum:
    _BOOLEAN = 1
    _NUMBER = 3
    _STRING = 4
    # The limits of a short command, which is passed on without copying its arguments.
    _SHORT_WORDS = 32
    _SHORT_BYTES = 16384

cdef object _result = None  # of the last callback; owned here while Lua copies it


cdef inline bint _is_whole(double number) noexcept:
    return -2.0**53 < number < 2.0**53 and <double><long long>number == number


cdef object _taken(lua_State *lua, int pos):
    """Convert the value at `pos` of Lua's stack to Python; None if its type cannot pass."""
    cdef int kind = lua_type(lua, pos)
    cdef size_t size = 0
    cdef const char *data
    cdef double number
    if kind == _STRING:
        data = lua_tolstring(lua, pos, &size)
        return PyBytes_FromStringAndSize(data, <Py_ssize_t>size)
    if kind == _NUMBER:
        number = lua_tonumber(lua, pos)
        if _is_whole(number):
            return <long long>number
        return number
    if kind == _BOOLEAN:
        return lua_toboolean(lua, pos) != 0
    return None


cdef tuple _all_taken(lua_State *lua, int first):
    """Return the values of Lua's stack from that index on."""
    cdef int count = lua_gettop(lua) - first + 1
    cdef int pos
    cdef tuple values = PyTuple_New(count)
    for pos in range(count):
        value = _taken(lua, first + pos)
        Py_INCREF(value)
        PyTuple_SET_ITEM(values, pos, value)
    return values


cdef PyObject *_call_python(lua_State *lua, void *callable, int *failed) noexcept:
    """Call a Python function for Lua; return its result, or set `failed` and return the error."""
    global _result
    try:
        _result = PyObject_CallObject(<object><PyObject *>callable, _all_taken(lua, 1))
    except BaseException as error:
        failed[0] = True
        _result = repr(error).encode(errors="replace")
    return <PyObject *>_result


cdef bint _read_word(lua_State *lua, int pos, Bulk *word, unsigned char *line) noexcept:
    """Point `word` to an argument on Lua's stack; return False unless it is a string or integer.

    The digits of an integer are written into `line`.
    """
    cdef int kind = lua_type(lua, pos)
    cdef size_t size = 0
    cdef double number
    if kind == _STRING:
        word.data = <const unsigned char *>lua_tolstring(lua, pos, &size)
        word.size = <Py_ssize_t>size
        return True
    number = lua_tonumber(lua, pos)
    if kind != _NUMBER or not _is_whole(number):
        return False
    word[0] = digits_of(<long long>number, line)
    return True


cdef PyObject *_call_short(lua_State *lua, void *offered, int *failed) noexcept:
    """Execute a short command for Lua; return NULL if it has to take the slow path."""
    global _result
    cdef Calls calls = <Calls><PyObject *>offered
    cdef int count = lua_gettop(lua)
    cdef int i
    cdef unsigned char[_SHORT_WORDS][ERAFT_LINE_BYTES] lines
    cdef Bulk[_SHORT_WORDS] words
    cdef Py_ssize_t size_bytes = 0
    cdef object target = calls.target
    if not (0 < count <= _SHORT_WORDS and isinstance(target, CallsBase)):
        return NULL
    for i in range(count):
        if not _read_word(lua, 1 + i, &words[i], lines[i]):
            return NULL
        size_bytes += words[i].size
    if size_bytes > _SHORT_BYTES:
        return NULL
    try:
        try:
            # None stands for the list of arguments, which `call` makes only for the slow path.
            reply = (<CallsBase>target).call(words, count, None)
        except BaseException as failure:
            # `_convert` takes a command's exception as well. Only its own errors set `failed`.
            reply = failure
        _result = calls._convert(reply)
    except BaseException as error:
        failed[0] = True
        _result = repr(error).encode(errors="replace")
    return <PyObject *>_result

eraft_lua_answer(_call_python, _call_short)


cdef class _Entry:
    """A Python callable that calls one function of Lua."""

    cdef lua_State *_lua
    cdef int _number
    cdef object _error
    cdef Calls _calls  # keeps alive the Python functions that Lua may call back

    def __call__(self, *values):
        cdef lua_State *lua = self._lua
        cdef int top = lua_gettop(lua)
        cdef int count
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
    cdef public object target
    cdef object _convert
    cdef object _keep
    cdef object _wrap
    cdef object _error
    cdef list _offered

    def __init__(self, lua):
        module = sys.modules[type(lua).__module__]
        if not eraft_lua_find(module.__file__.encode()):
            raise ImportError(f"{module.__file__} does not offer the functions of Lua")
        load = lua.execute(b"return package.loadlib")
        # This very module is loaded into Lua as a C library, for the functions of its headers.
        self._keep = load(__file__.encode(), b"eraft_lua_keep")
        self._wrap = load(__file__.encode(), b"eraft_lua_wrap")
        self.flatten_short = load(__file__.encode(), b"eraft_lua_flatten_short")
        self.unpack_short = load(__file__.encode(), b"eraft_lua_unpack_short")
        self._error = module.LuaError
        self._offered = []

    def enter(self, function):
        cdef _Entry entry = _Entry.__new__(_Entry)
        # The C function stores `function` in Lua, and sets the C variables `reached` and `kept`.
        self._keep(function)
        entry._lua = reached
        entry._number = kept
        entry._error = self._error
        entry._calls = self
        return entry

    def leave(self, function):
        self._offered.append(function)
        eraft_lua_offer(<void *><PyObject *>function)
        # With False, `eraft_lua_wrap` returns a Lua function that calls the offered object.
        return self._wrap(False)

    def leave_for_commands(self, convert):
        self._convert = convert
        eraft_lua_offer(<void *><PyObject *>self)
        # With True, `eraft_lua_wrap` returns `new_command`, with which Lua makes a `redis.call`.
        return self._wrap(True)
