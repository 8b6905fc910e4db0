"""A store in an S3 bucket. boto3 finds the keys and the endpoint in its usual places."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from eraft import limits
from eraft.errors import ConfigError
from eraft.tools.archive.stores.store import StoreFailed

_CONFIG: Final = Config(
    connect_timeout=5,
    read_timeout=20,
    retries={"mode": "standard", "total_max_attempts": 3},
    max_pool_connections=limits.ARCHIVE_READS_AHEAD,
)


class _Expected(StoreFailed):
    """The error by which S3 says that an object exists, or that it does not."""


class S3Store:
    """See `Store`. An object is created with `If-None-Match`."""

    def __init__(self, url: str) -> None:
        self.url = url.rstrip("/")
        self._bucket, _, prefix = self.url.removeprefix("s3://").partition("/")
        self._prefix = f"{prefix}/" if prefix else ""
        if not url.removeprefix("s3://").partition("/")[0]:
            raise ConfigError(f"{url} names no bucket: give s3://bucket/prefix")
        try:
            self._client = boto3.Session().client("s3", config=_CONFIG)
        except (BotoCoreError, ValueError) as error:
            raise ConfigError(f"{url}: {error}") from error

    def prepare(self, folders: tuple[str, ...]) -> None:
        """Do nothing: a bucket has no folders."""

    def create(self, name: str, data: bytes) -> bool:
        with suppress(_Expected), self._restated(name, "PreconditionFailed"):
            self._client.put_object(**self._where(name), Body=data, IfNoneMatch="*")
            return True
        return False

    def read(self, name: str) -> bytes | None:
        with suppress(_Expected), self._restated(name, "NoSuchKey"):
            data: bytes = self._client.get_object(**self._where(name))["Body"].read()
            return data
        return None

    def names(self, folder: str) -> Iterator[str]:
        prefix, pages = f"{self._prefix}{folder}/", self._client.get_paginator("list_objects_v2")
        with self._restated(folder):
            for page in pages.paginate(Bucket=self._bucket, Prefix=prefix):
                yield from (it["Key"].removeprefix(prefix) for it in page.get("Contents", ()))

    def delete(self, name: str) -> None:
        with self._restated(name):
            self._client.delete_object(**self._where(name))

    def _where(self, name: str) -> dict[str, str]:
        return {"Bucket": self._bucket, "Key": self._prefix + name}

    @contextmanager
    def _restated(self, name: str, expected: str | None = None) -> Iterator[None]:
        try:
            yield
        except ClientError as error:
            is_expected = error.response.get("Error", {}).get("Code", "") == expected
            raise (_Expected if is_expected else StoreFailed)(
                f"{self.url}/{name}: {error}"
            ) from error
        except BotoCoreError as error:
            raise StoreFailed(f"{self.url}/{name}: {error}") from error
