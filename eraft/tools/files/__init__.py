"""File helpers: password files, TOML, paths, and atomic replacement."""
