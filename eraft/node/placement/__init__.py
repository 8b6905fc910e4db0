"""The replicas that a node hosts: their creation, removal, recovery and reinstatement."""
