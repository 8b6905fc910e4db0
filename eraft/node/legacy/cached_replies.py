"""The replies that scripts cache with an idempotency token, while a cluster uses protocol 2.

Nodes of protocol 2 cannot decode a set in a cached reply. So `execution/invocation.py` converts the
reply first. A RESP set is a subclass of `list`, which is why copying each list is enough.
"""

from eraft._impl import resp


def without_sets(reply: resp.Reply) -> resp.Reply:
    """Return a script's reply with lists in place of sets, which protocol 2 cannot decode."""
    if isinstance(reply, list):
        return [without_sets(item) for item in reply]
    if isinstance(reply, dict):
        return {name: without_sets(value) for name, value in reply.items()}
    return reply
