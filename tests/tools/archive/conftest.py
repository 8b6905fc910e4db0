"""A bucket on loopback, in an environment in which boto3 can find nothing else."""

import pytest

from bench import s3_server


@pytest.fixture
def bucket(monkeypatch):
    with s3_server.serving() as server:
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        yield server
