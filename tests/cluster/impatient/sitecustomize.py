"""A shorter wait for real nodes that have this directory on their PYTHONPATH."""

from eraft import limits

limits.QUEUE_STUCK_S = 4.0
