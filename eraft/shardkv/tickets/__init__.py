"""Tickets: blocked commands as replicated rows, which keep a popped element until it is delivered.

The node of the client, its *front*, asks for a ticket through the log. The command that brings an
element *fills* the oldest ticket that waits for it. The front deletes the ticket once it has sent
the reply. If the client hangs up or the front falls silent, the element is *returned* to its key.

ticket_table.py  the tickets of a group, and the execution of their log commands
lines.py         the order in which waiting tickets are served
returns.py       the commands that undo a pop
notes.py         the notes of Celery, which are the receipts for its tasks
return_counts.py how often a job has returned, and when it is set aside
dead_lists.py    the keys of the jobs that were set aside
messages.py      the log commands
takes.py         the log command for the pop of a script
records.py       the rows
calls.py         the command of a ticket

These modules share some words. A *stored key* is a key with the tag of its database. A ticket's
*place* is its position in the order of its bucket's tickets, and its *conditions* say what it waits
for at each key. `eraft._shared.ticket_index` explains the states, such as UNNOTED. A function that
returns `Steps` is a generator that yields between two turns, and then returns its result. "Logs
depend on it" means that all replicas and releases have to agree on a value.
"""
