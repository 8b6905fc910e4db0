"""Job queues: how a node finds and samples them, and lets users look into them."""
