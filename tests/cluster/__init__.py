"""A package for pytest, so that its shared clusters end with its last test."""
