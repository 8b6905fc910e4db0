"""Bull in the runs of job libraries. Its keys are those of BullMQ."""

from dataclasses import replace

from tests.chaos.jobs.libraries import bullmq

LIBRARY = replace(
    bullmq.LIBRARY,
    guide="bull",
    producer="node bull_jobs.js",
    kinds=("plain", "scheduled", "retried"),
)
