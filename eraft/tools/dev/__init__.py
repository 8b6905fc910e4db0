"""`eraft dev`: a cluster of one node, for development and tests."""
