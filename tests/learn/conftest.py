"""One server and one browser for all tests in a file."""

import pytest

from tests.deploy.browser import CHROMIUM, Browser
from tests.learn.pages import served


@pytest.fixture(scope="module")
def address():
    with served() as address:
        yield address


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    if CHROMIUM is None:
        pytest.skip("needs chromium")
    with Browser(tmp_path_factory.mktemp("browser")) as browser:
        yield browser
