"""Job libraries: their keys, their jobs and their workers' writes. `shardkv` knows none of this."""
