"""The command table: how commands are declared, and the checks and costs that follow from that.

Start with `specs.py`, which defines a declaration, and `grammar.py`, which reads its syntax line.
`validation.py` checks a client's command by its declaration. The declarations of the commands on
keys are in `shardkv/commands/`.
"""
