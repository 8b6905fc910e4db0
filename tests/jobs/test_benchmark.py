"""The keys of `eraft bench` are not taken for job queues."""

from eraft.jobs.libraries import is_internal
from eraft.tools.bench.jobs import JOBS, TAG
from eraft.tools.bench.run_keys import RunKeys


def test_the_list_of_a_run_is_no_queue_but_that_of_an_application_with_its_tag_is() -> None:
    assert is_internal(f"{RunKeys(1).job(JOBS['list']).prefix}list".encode())
    assert not is_internal(f"{TAG}list".encode())
