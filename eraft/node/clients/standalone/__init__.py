"""The transport of standalone mode: a command goes into the relay of its database."""
