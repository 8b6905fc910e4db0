"""Bull in the runs of job libraries. Its keys are those of BullMQ."""

from dataclasses import replace

from tests.chaos.jobs.libraries import bullmq

LIBRARY = replace(
    bullmq.LIBRARY,
    guide="bull",
    producer="node bull_jobs.js",
    kinds=("plain", "scheduled", "retried"),
    # An outage just after a pop can deliver a job twice, and then one worker loses its lock.
    errors=r"^\w*Error\b(?!: (Lock mismatch|Missing lock))",
)
