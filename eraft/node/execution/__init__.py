"""The execution of commands at a group's leader, for both modes.

A transport (`clients/cluster/` or `relay_leader/`) brings commands and takes replies, and has its
own queues and encoding. All rules between the two are here, and know no connection.
"""
