"""Admission: whether a write enters the log, by which path, and how soon."""
