"""Access to a running source: `url.py` reads its URL, `tls.py` the options for TLS, and
`connection.py` connects. Errors name the option that mends them, and never show a secret.
"""
