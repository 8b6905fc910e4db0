"""The hot modules of one implementation, as a fixture: one test body runs on both."""

import pytest

from tests.hot.twin import Twin


@pytest.fixture(scope="session", params=["cython", "python"])
def twin(request: pytest.FixtureRequest) -> Twin:
    return Twin(request.param)
