"""TLS certificates of a node, their expiry, and the encryption between nodes."""

from typing import Final

TOOL_ALPN: Final = "eraft-tool/1"
"""The ALPN protocol that eraft's own commands offer in a TLS handshake. A client port then shows
the machine's certificate instead of a company's. So the commands need not trust the company's CA,
and the address that they dial need not be in the company's certificate."""
