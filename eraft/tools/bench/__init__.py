"""`eraft bench`: loads, the load generator, and its results as text and as a chart."""
