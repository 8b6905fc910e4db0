"""Blocking commands, in both modes.

blocked_command.py  the handler, and the command for which a blocked connection waits
blocked_clients.py  all blocked commands of a node, with their timeouts
"""
