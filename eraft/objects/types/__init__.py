"""The ready-made replicated classes, which are built on `Replicated` like a program's own."""
