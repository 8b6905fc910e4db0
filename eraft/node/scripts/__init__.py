"""The scripts and functions that a node has loaded, and their exchange with other nodes.

Running them is the job of `node/execution/`.

script_cache.py      the scripts for EVALSHA, the node's Lua, and SCRIPT KILL
script_broadcast.py  passes SCRIPT LOAD, FLUSH and KILL on to the other nodes
function_cache.py    the functions for FCALL
function_dumps.py    the payload of FUNCTION DUMP
stopped_scripts.py   reports scripts that keep failing at a limit
"""
