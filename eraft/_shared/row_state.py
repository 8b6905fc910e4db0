"""The fields of a replica's rows that compiled handlers read and change for each entry."""


class RowState:
    """The base of `eraft.storage.overlay.Overlay`, so that `_core` needs no lookups by name.

    The `.pxd` lists the fields. `Overlay` and `ReplicaRows` set and document them.
    """
