"""The lessons of `eraft learn`, in order."""

from eraft.learn.lessons import basics, elections, failures, growth, sharding

__all__ = ["basics", "elections", "failures", "growth", "sharding"]
