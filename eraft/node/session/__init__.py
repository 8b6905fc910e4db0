"""The state of a client connection: its session, query buffer, transaction and pending replies.

`clients/` does the work for a connection. Its state is here, one layer lower, so that server
commands, the relay and the tickets can read it without importing the connection.
"""
