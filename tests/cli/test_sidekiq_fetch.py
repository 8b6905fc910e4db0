"""`eraft sidekiq-fetch`."""

import pytest

from eraft.cli.main import main
from tests.clients.sidekiq import FETCH


def test_it_prints_the_file_that_the_tests_of_sidekiq_run(capsys: pytest.CaptureFixture) -> None:
    assert main(["sidekiq-fetch"]) == 0
    assert capsys.readouterr().out == FETCH.read_text()
