"""The `eraft` command line: flags, help and printing. `eraft.tools` does the work.

`main.py` names the module of each command. `flags/` has the flags that several commands share.

Most commands share a few helpers of `eraft.tools`. `restated` turns one kind of error into another,
with a context in front of its text. `interruptible` treats SIGTERM and SIGHUP like Ctrl-C, and
`if_interrupted` sets the hint that is printed after that. `through_elections` repeats an attempt
while groups elect their leaders.

A `Status` is the JSON of a node's reply to the admin command STATUS, or the *report* that merges
those of all nodes. In a report, a node that has not answered has the field `error`. A node that has
answered has `asked`, the address at which it did.

`redundancy.settled` gathers the report again while a node lags, so that a short lag is not taken
for a problem.
"""
