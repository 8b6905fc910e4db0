"""Lua scripting: the sandbox that runs the scripts and functions of clients.

A script cannot stop, freeze or escape the process. `script.py` and `library.py` parse the source
texts of clients, and `runtime.py` runs them. `sandbox.lua` defines the environment of scripts. The
other Lua files are its libraries, and `sandbox.py` loads them all.

The *guard* (`_pure/lua/lua_guard.py` or its twin) is a Lua hook that stops a script at its
limits of time and instructions. A script that needs more than one turn is run again as a *long
script*, which has higher limits. `pace.py` cuts it into slices.
"""

from eraft.scripting.library import Function, Library
from eraft.scripting.pace import Pace
from eraft.scripting.runtime import Lua
from eraft.scripting.script import Exceeded, Script, ScriptError, Stopped

__all__ = ["Exceeded", "Function", "Library", "Lua", "Pace", "Script", "ScriptError", "Stopped"]
