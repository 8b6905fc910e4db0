"""Replies as rows keep them."""

cpdef bytes encode(reply)
