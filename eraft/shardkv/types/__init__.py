"""Keys and their values, as commands see them and as rows store them.

Start with `keyspace.py`, through which every command reads and writes. `collection.py` is the base
of the types that are stored as B-trees, and `value_types.py` lists all types.
"""
