"""Base classes with the C fields that the node shares with both `_core` and `_pure`."""
