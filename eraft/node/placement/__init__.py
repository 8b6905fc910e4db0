"""Placement: the background work that puts replicas and leaders where they belong.

placement.py       creates and removes this node's replicas, as the config table says
reconcile.py       a leader changes its group's members to those in the config table
replenisher.py     the metaserver's leader gives groups back the replicas that drains have cost
leadership.py      balances leaders, and transfers the groups that a node is not fit to lead
member_setup.py    a program's node sets up its groups, in place of an operator
member_removal.py  a program's node removes another member
group_recovery.py  recovers a group that has lost its quorum for good
reinstate.py       takes replicas of the metaserver out of a quarantine that they did not cause
"""
