"""The traffic of stock libraries, as counted loads.

`python -m bench.counts.traffic` lets each library run jobs on a Redis behind the `proxy`. It keeps
one typical job, and all that the job needs before it, as a `recording`. `replay` sends that to the
counted servers.
"""
