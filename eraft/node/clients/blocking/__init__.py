"""Blocking commands, in both modes.

blocked_command.py  the handler, and the command of a blocked connection
blocked_clients.py  all of these on a node, with their timeouts
"""
