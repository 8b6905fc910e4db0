"""The bridge to Lua: limits of scripts, and the commands that they call.

*lupa* is the library that embeds Lua in Python. `eraft._pure.kv` says what a declared function is.
"""
