"""The keys of `eraft bench`, which are never taken for job queues.

Each run has keys with new names, and eraft remembers an empty queue for a day. So each run would
leave further rows in the list of queues.
"""

from typing import Final

RUN_START: Final = "eraft-bench-"
"""The name of each run begins with this."""
QUEUE_START: Final = b"{bench}:" + RUN_START.encode()
"""The keys of a run's queues begin with this."""
