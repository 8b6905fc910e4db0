"""`eraft cluster`: a whole cluster on this machine, for trials and tests."""
