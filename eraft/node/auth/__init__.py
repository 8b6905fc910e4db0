"""Authentication of clients.

`authenticator.py` has this node's copy of the users, `acl_log.py` the entries of ACL LOG.
`tls_expiry.py` says when the node's own certificates expire.
"""
