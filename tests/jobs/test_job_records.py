"""The queues in the reports between nodes of different releases."""

import json

import pytest

from eraft import schema
from eraft.diagnosis.job_records import (
    Abandoned,
    DeadList,
    Figures,
    JobQueue,
    Jobs,
    read_jobs,
    write_jobs,
)
from eraft.errors import ProtocolError

QUEUE = JobQueue(0, "rq", "rq:", "q", "", 1, 2, 3, False, 600, Figures(4))
RELEASED = json.loads(
    '[[[0,"rq","rq:","q","",1,2,3,false,600,'
    '[4,null,null,null,null,false,null,0,null,false,null,null,null],[]]],0,""]'
)
"""As release 83fff8b4 writes that queue. It reads no arrays of other lengths."""


def test_a_report_has_the_released_form_and_the_abandoned_jobs_beside_it() -> None:
    jobs = Jobs((QUEUE._replace(abandoned=Abandoned(3, 70)),))
    report = json.loads(schema.dumps(write_jobs(jobs)))
    assert (report["jobs"], read_jobs(report, "")) == (RELEASED, jobs)
    assert read_jobs({"jobs": RELEASED}, "") == Jobs((QUEUE,))


def test_dead_lists_and_unprotected_workers_are_beside_the_released_form_too() -> None:
    dead = DeadList(0, "rq", "rq:", "q", "", "rq:queue:q", 3, 2, ("unread",))
    jobs = Jobs((QUEUE._replace(unprotected_workers=2),), dead_lists=(dead,), omitted_dead=5)
    report = json.loads(schema.dumps(write_jobs(jobs)))
    assert (report["jobs"], read_jobs(report, "")) == (RELEASED, jobs)


@pytest.mark.parametrize("field", ["jobs", "abandoned", "dead_lists", "omitted_dead"])
@pytest.mark.parametrize("value", [None, [1], [[1]], [[1, 2], [3, 4]]])
def test_a_malformed_report_is_refused(field: str, value: object) -> None:
    with pytest.raises(ProtocolError):
        read_jobs({"jobs": RELEASED, field: value}, "")
