"""`eraft learn`: the interactive web page for the lessons of `eraft.learn`."""
