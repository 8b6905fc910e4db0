"""Lua scripting: the sandbox that runs the scripts and functions of clients.

A script cannot stop, freeze or escape the process. `script.py` and `library.py` parse the source
texts of clients, and `runtime.py` runs them. `sandbox.lua` defines the environment of scripts, with
the libraries beside it; `sandbox.py` loads them. `pace.py` cuts a long script into slices.
"""

from eraft.scripting.library import Function, Library
from eraft.scripting.pace import Pace
from eraft.scripting.runtime import Lua
from eraft.scripting.script import Exceeded, Script, ScriptError, Stopped

__all__ = ["Exceeded", "Function", "Library", "Lua", "Pace", "Script", "ScriptError", "Stopped"]
