"""`eraft dev` and `eraft redis-server`: a cluster of one node, in the place of a Redis.

A *directive* is a line of a redis.conf, or the same as a flag.

conf_file.py         reads the directives (`directives.py`)
redis_settings.py    validates them, by the lists in `directive_table.py`
configured_users.py  the users that they declare
plan.py              all that a start will do
serving.py           carries out that plan, with `endpoints.py` and `process_setup.py`
dev_node.py          runs the node, and bootstraps its cluster
data_directory.py    the place of the data; `temporary_data.py` if it is not to stay
redis_data.py        loads Redis's own files at the first start
image.py             what differs in the container image
"""
