"""Job queues: how a node finds and samples them, extends their locks, and shows their jobs.

`queue_sampler.py` drives the work. It has a `GroupQueues` for each replica, which finds queues and
keeps them in a `WatchList`. A `WatchedQueue` holds the history of one queue. Leaders report their
samples to all nodes, and `view.py` merges these reports. `eraft.jobs` knows the libraries.

The docstring of `eraft.jobs` defines the words for a library's keys. Here, a `shard` is a replica
of a data group, or its state machine. A queue is *named* if an operator has given its name to
`eraft queues watch`. `watch_list.py` defines *watched*, *omitted* and *doubtful* queues.
"""
