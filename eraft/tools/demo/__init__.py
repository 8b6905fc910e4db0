"""`eraft demo`: a cluster on this machine, faults, and a client that checks every answer."""
