"""Statistics of commands, errors and keys, which INFO and the metrics show."""
