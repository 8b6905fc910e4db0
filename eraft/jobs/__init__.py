"""Knowledge about job libraries: their keys, their jobs and their workers' writes.

`declaration.py` defines the questions that eraft asks about a library, and `libraries/` answers
them for each one. The node uses the answers to watch queues, to recognize repeated pushes, and to
rank writes when a disk fills. `shardkv` knows nothing about libraries.

The modules share some words. A *declaration* is the subclass of `Library` for one library. A
*source* is one key with the jobs of one state, and a queue's *layout* lists its sources. A key
*reveals* a queue if a declaration can tell from that key that the queue exists. A *registry* is a
key in which a library lists its queues or workers. A *sample* is one of the node's periodic
readings of its queues. To *promote* a due job is to move it from the schedule to the waiting jobs.
"""
