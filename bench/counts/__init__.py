"""`make bench-counts`: the instructions that a node's main thread runs for an operation."""
