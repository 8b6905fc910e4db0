"""The `eraft` command line: flags, help and printing. `eraft.tools` does the work.

`main.py` names the module of each command. `flags/` has the flags that several commands share.
"""
