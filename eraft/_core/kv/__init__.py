"""Keys and rows: their encoding, the key index, and the compiled handlers of commands.

`eraft._pure.kv` defines the words that these modules share.
"""
