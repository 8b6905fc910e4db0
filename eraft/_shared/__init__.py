"""The state that the node shares with both `_core` and `_pure`: one source each, with C fields.

Compiled code reads these objects for each command, so a `.pxd` gives them C fields. They have no
twins: the same source runs compiled or interpreted. They import nothing of the layers above.
"""
