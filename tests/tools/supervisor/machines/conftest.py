from argparse import Namespace

import pytest

from eraft.cli.machines import machine_command
from eraft.tools.supervisor.lifecycle import move_progress
from eraft.tools.supervisor.machines import operations


@pytest.fixture
def run(monkeypatch):
    """Return a function that runs an operation of `eraft machine` on a fake cluster."""
    monkeypatch.setattr(machine_command, "_REGISTRATION_S", 0)

    def run(cluster, operation, name="", *, yes=False):
        def begin_anew(machine, old, removed):
            cluster.start(machine, len(old))

        monkeypatch.setattr(machine_command, "access", lambda args: cluster)
        monkeypatch.setattr(operations, "_begin_anew", begin_anew)
        monkeypatch.setattr(move_progress, "rebalance", lambda *_: cluster.ask("REBALANCE"))
        args = Namespace(machine=name, node=None, dir=None, wait_for=None, timeout_s=60, yes=yes)
        assert operation(args) == 0

    return run
