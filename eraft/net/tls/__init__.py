"""TLS certificates of a node, their expiry, and the encryption between nodes."""
