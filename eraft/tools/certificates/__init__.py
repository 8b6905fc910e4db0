"""`eraft certs`: the cluster's CA and its TLS certificates."""
