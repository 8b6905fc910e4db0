"""Pub/sub: the way of events from the log of any group to the subscribers of this node.

Start with `node_events.py`, which connects the parts. `event_fetcher.py` fetches the events from
the `event_source.py` of each group's leader, and `delivery.py` hands them to the subscribers in
`subscriptions.py`. `barriers.py` orders them with a subscriber's own commands.
`subscriber_counts.py` and `counts_exchange.py` count the subscribers for the replies to PUBLISH and
PUBSUB. Delivery never depends on these counts.

`tracking/` carries the invalidations of client-side caching along a similar way, and `monitors.py`
serves MONITOR. docs/internals/events.md has the design.
"""
