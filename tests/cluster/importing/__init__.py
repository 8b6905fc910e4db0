"""Moves from real Redis servers and their files into a real cluster, and back."""
