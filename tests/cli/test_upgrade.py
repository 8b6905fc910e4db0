"""The node that `eraft upgrade finish` asks, and that decides whether the archiver is too old."""

from eraft.cli import upgrade


def test_a_restarted_node_that_has_not_heard_the_archiver_is_not_asked_first():
    nodes = [
        {"node_id": node_id, "asked": f"127.0.0.1:{node_id}", "archive": {"silent_s": silent_s}}
        for node_id, silent_s in {1: None, 2: 60.0, 3: 0.5}.items()
    ]
    assert [*upgrade._by_news_of_the_archiver({"nodes": nodes}).addresses] == [3, 2, 1]
