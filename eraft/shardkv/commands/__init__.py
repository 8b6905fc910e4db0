"""The commands on keys, one file for each command group.

Each function is declared by the decorator above it, whose keyword arguments `CommandSpec` explains
(`command_table/specs.py`). `handlers.py` calls it with a `View` of the keys if it reads, or with a
`Data` if it writes. Its key arguments arrive as row keys. A function that is declared with `raw` or
`keys` gets the whole command as `args`, and parses it itself.

The *head* of a key is a pair of its expiry time (0 for none) and the size of its value. It is None
if the key does not exist. A *paged* string is a large one that is stored as a tree, so that a
command can read or change a part of it. Any other string is *plain*.

A missing key opens as an empty collection. Changes to a collection are written only when the
command has succeeded, and `notifying` names the keyspace notification for them.

These helpers keep a command within its limits:

- `for_reply`, `whole_reply` and `within_reply` count elements against the limit on a reply.
- `gather` counts memory against the budget of the command.
- `count_steps` and `expect_steps` fail a command that would run for too long. A *step* is the unit
  of that limit.
- `paced` lets a long loop pause between turns, and `to_read` and `to_write` do so for a loop over
  many keys. They count work.

Importing this package imports all its files, so a new file needs no other change.
"""

from importlib import import_module
from pkgutil import iter_modules

for module in iter_modules(__path__):
    import_module(f"{__name__}.{module.name}")
