"""Resources of a node's process: memory, CPU time, file descriptors, signals and packages."""
