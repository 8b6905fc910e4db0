"""Client-side caching: the keys that clients have read, and their invalidation.

The leader of each group streams the names of the keys that change (`change_source`) to the nodes
that have tracking clients (`change_feed`). Such a node knows who has read what (`tracking_table`).
Nothing is repeated: whenever a node may have missed a change, it invalidates everything.
"""
