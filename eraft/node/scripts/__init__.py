"""The scripts and functions that a node has loaded, and their exchange with other nodes."""
