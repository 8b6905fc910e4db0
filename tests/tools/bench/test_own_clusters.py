"""`eraft bench --compare`: its clusters, and when it refuses."""

import os
import signal

import pytest

from eraft import _impl
from eraft.tools.bench import own_clusters
from eraft.tools.supervisor.lifecycle import processes


@pytest.mark.system
def test_an_interrupted_cluster_is_removed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    before = dict(os.environ)
    with pytest.raises(KeyboardInterrupt), own_clusters.running("python") as status:
        signal.raise_signal(signal.SIGTERM)
    assert [node["impl"] for node in status["nodes"]] == ["python"] * 3
    assert all(processes.wait_gone(node["pid"], 0) for node in status["nodes"])
    assert list(tmp_path.iterdir()) == []
    assert os.environ == before


@pytest.mark.parametrize(
    ("variable", "words", "complaint"),
    [
        ("", (), "no compiled modules"),
        ("python", (), "unset ERAFT_IMPL"),
        ("", ("--impl", "python"), "leave --impl out"),
    ],
)
def test_a_comparison_needs_both_implementations(cli, monkeypatch, variable, words, complaint):
    monkeypatch.setattr(_impl, "IMPL", "python")
    monkeypatch.setenv("ERAFT_IMPL", variable)
    result = cli("bench", "--compare", *words)
    assert result.status == 2
    assert complaint in result.err
