"""A reader goes back in time, and acts differently."""

import pytest

from tests.learn.reader import Reader, visit


@pytest.mark.slow
def test_a_click_at_an_earlier_moment_replaces_the_later_clicks(browser, address):
    visit(browser, address, "lesson=log&do=5-read-1.300-stop-2&t=100")
    Reader(browser, patient=False).do("Write: node 1")
    assert browser.ask("query().get('do')") == "5-read-1.100-write-1"
