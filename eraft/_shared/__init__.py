"""The state that the node shares with both `_core` and `_pure`: one source each, with C fields."""
