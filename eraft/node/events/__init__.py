"""Pub/sub: the way of events from the log of any group to the subscribers of this node.

`event_fetcher` fetches them from the `event_source` of each leader, and `delivery` hands them to
the `subscriptions`. `barriers` order them with the commands of a subscriber. The
`subscriber_counts` counts subscribers for replies; delivery never depends on it.

`tracking/` carries the invalidations of client-side caching along a similar way.
"""
