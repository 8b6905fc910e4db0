"""`eraft status` does not take nodes that fail to tell their usage for healthy."""

from eraft.diagnosis import usage_problems
from eraft.tools.cluster_client import status_report


def problems_at(where: str) -> list[str]:
    usage = status_report.ask_usage({"nodes": [{"asked": where, "uptime_s": 1}]})
    return [problem.why for problem, _ in usage_problems.find(usage, standalone=True)]


def test_a_usage_that_no_node_tells_is_a_problem(answering):
    (why,) = problems_at(answering(b"$5\r\nab"))
    assert "closed in the middle" in why


def test_a_release_without_a_usage_has_no_problem(answering):
    assert not problems_at(answering(b"-ERR unknown command 'STATUS': try STATUS, META\r\n"))
