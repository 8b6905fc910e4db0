"""The RDB encoding of values, which DUMP, RESTORE, imports and exports use."""
