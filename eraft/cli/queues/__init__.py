"""`eraft queues` and its operations."""
