"""The output of a running tool: progress lines, tables and log lines."""
