"""BullMQ in the runs of job libraries."""

from tests.chaos.jobs.library import Library
from tests.clients.guide import install_node

LIBRARY = Library(
    guide="bullmq",
    install=install_node,
    edits={"job.data.x + job.data.y": 'require("./journal.js").work(job.id)'},
    producer="node bullmq_jobs.js",
    kinds=("plain", "scheduled", "retried", "flow"),
    errors=r"^\w*Error\b",
    waiting=("bull:sums:wait", "bull:sums:delayed"),
    recovered=("bull:sums:active",),
    failed=("bull:sums:failed",),
)
