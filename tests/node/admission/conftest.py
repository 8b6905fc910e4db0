"""Admission is tested in the same three places as execution, and costs on a bare group."""

from tests.node.execution.conftest import client, place, world
from tests.shardkv.conftest import group

__all__ = ["client", "group", "place", "world"]
