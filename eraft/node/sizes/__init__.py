"""The sizes of databases: how a leader measures them, evicts keys, and refuses writes.

sized_databases.py  the databases of one replica that have a size. Start here
sized_database.py   one of them: its measure, the credit of its writers, and their refusal.
                    By itself, this is the policy `noeviction`
cache.py            the policies `allkeys` and `volatile`, which add evictions
victims.py          the choice of the keys to evict

The setting `cache-databases` has a policy of its own, which the others do not depend on:

sparing_cache.py    a cache that spares whatever may be a job
queue_search.py     its search for job queues
"""
