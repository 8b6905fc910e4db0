"""The settings of a node, from a TOML file and from the environment, and their validation."""
