"""The hot paths in idiomatic Python: the twins of the modules in `eraft._core`.

They run with `ERAFT_IMPL=python`, tests compare the compiled modules with them, and their
docstrings are the contract of both.
"""
