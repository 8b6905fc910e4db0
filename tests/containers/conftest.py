from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chaos.privileges import MISSING
from tests.containers import image as images
from tests.containers import runtime as runtimes
from tests.containers.tools import need


@pytest.fixture(scope="session")
def image() -> images.Image:
    if MISSING:
        pytest.skip(f"containers need {', '.join(MISSING)}")
    need(*images.TOOLS)
    return images.built()


@pytest.fixture
def runtime(image: images.Image, tmp_path: Path) -> Iterator[runtimes.Runtime]:
    with runtimes.running(image, tmp_path, hosts=32) as runtime:
        yield runtime
        print(runtime.logs())  # pytest shows it if the test has failed
