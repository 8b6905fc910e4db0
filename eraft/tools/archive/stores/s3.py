"""An archive's store in an S3 bucket.

boto3 finds the endpoint and the credentials, here called *keys*, in its usual places. This module
translates its errors into those of `store.py`. After a refusal or a TLS error it makes a new
client, because the files of the keys or of the CA may have changed. `PatientStore` does the
retries.
"""

import base64
import hashlib
import logging
import re
import threading
import time
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import botocore.session
from botocore import exceptions
from botocore.config import Config
from botocore.credentials import RefreshableCredentials
from botocore.exceptions import BotoCoreError, ClientError, SSLError
from botocore.parsers import ResponseParserError
from urllib3.exceptions import HTTPError

from eraft import limits
from eraft.errors import ConfigError
from eraft.tools.archive.stores.store import Page, StaleKeys, StoreFailed, StoreRefused
from eraft.tools.archive.stores.urls import redacted

_CONFIG: Final = Config(
    connect_timeout=5,
    read_timeout=20,
    retries={"total_max_attempts": 1},  # `PatientStore` retries, also within a body
    max_pool_connections=limits.ARCHIVE_READS_AHEAD,
    request_checksum_calculation="when_required",  # other services refuse Amazon's newer ones
    response_checksum_validation="when_required",
)
_RENEW_S: Final = 3.0
"""After TLS errors, at most one new client is made in this time, as that takes much CPU time. A
refusal gets a new client at once, because it is retried only a few times.
"""
_BAD_KEYS: Final = ("InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken")
_PASSING: Final = (408, 409, 429, "RequestTimeout", "BadDigest", "IncompleteBody")
"""The HTTP statuses below 500, and the error codes, that a retry may get past."""
_MISCONFIGURED: Final = (exceptions.NoCredentialsError, exceptions.ParamValidationError)
_FAULTS: Final = (ClientError, BotoCoreError, HTTPError, ResponseParserError)
_DIRECTORY_ENDS: Final = ("--x-s3", "--xa-s3")
"""The suffixes of the names of Amazon's directory buckets, and of their access points."""
_ADVICE: Final = {
    "NotImplemented": "the archive needs a store with conditional writes (If-None-Match)",
    "InvalidObjectState": "restore the archive's objects to a storage class with instant access",
}

# botocore's warnings about keys have tracebacks. Once the keys fail, the request's error says why.
logging.getLogger("botocore.credentials").setLevel(logging.ERROR)


class _Expected(StoreFailed):
    """The error by which S3 says that an object exists, or that it does not."""


def _before_parsing(response_dict: dict[str, Any], **_: object) -> None:
    """Refuse a truncated answer, and strip a listing down to its names, before boto3 parses it."""
    if isinstance(body := response_dict["body"], bytes):
        if len(body) < int(response_dict["headers"].get("content-length", 0)):
            raise HTTPError("the answer was cut off")  # boto3 would take it for an empty listing
        # To parse the dates and sizes would take most of a listing's time.
        response_dict["body"] = re.sub(rb"(?s)</Key>.*?</Contents>", b"</Key></Contents>", body)


class S3Store:
    """See `Store`. An object is created with `If-None-Match`."""

    def __init__(self, url: str, shown: str) -> None:
        self.url = shown.rstrip("/")
        self._bucket, _, prefix = url.rstrip("/").removeprefix("s3://").partition("/")
        self._prefix = f"{prefix}/" if prefix else ""
        self._is_directory = self._bucket.endswith(_DIRECTORY_ENDS)
        self._renewal = threading.Lock()
        self._log_in(ConfigError)

    def _log_in(self, raised: type[Exception]) -> None:
        """Make a client, with the keys and the CA that their files have now."""
        self._renewed_s = time.monotonic()
        session = botocore.session.Session()
        session.register("before-parse.s3", _before_parsing)
        try:
            self._client = session.create_client("s3", config=_CONFIG)
            self._keys = session.get_credentials()
            self._keys_from = self._keys.method if self._keys else "none"
        except (BotoCoreError, ValueError, OSError) as error:
            raise raised(f"{self.url}: cannot log in: {redacted(str(error))}") from error

    def prepare(self, folders: tuple[str, ...]) -> None:
        """Do nothing: a bucket has no folders."""

    def create(self, name: str, data: bytes) -> bool:
        checksum = self._checksum(data)
        with suppress(_Expected), self._restated(name, "PreconditionFailed"):
            self._client.put_object(**self._where(name), Body=data, IfNoneMatch="*", **checksum)
            return True
        return False

    def _checksum(self, data: bytes) -> dict[str, str]:
        """Return a checksum that the bucket takes. One with Object Lock requires it."""
        # Directory buckets refuse MD5, which is the only checksum that all other stores know.
        if self._is_directory:
            return {"ChecksumCRC32": base64.b64encode(zlib.crc32(data).to_bytes(4)).decode()}
        md5 = hashlib.md5(data, usedforsecurity=False).digest()
        return {"ContentMD5": base64.b64encode(md5).decode()}

    def read(self, name: str, tail_bytes: int = 0) -> bytes | None:
        tail = {"Range": f"bytes=-{tail_bytes}"} if tail_bytes else {}
        with suppress(_Expected), self._restated(name, "NoSuchKey"):
            data: bytes = self._client.get_object(**self._where(name), **tail)["Body"].read()
            return data[-tail_bytes:]
        return None

    def list(self, folder: str, after: str, count: int) -> Page:
        prefix = f"{self._prefix}{folder}/"
        pages = self._client.get_paginator("list_objects_v2")
        can_seek = not self._is_directory  # a directory bucket lists in no order
        start = {"StartAfter": prefix + after, "MaxKeys": count} if can_seek else {}
        names = list[str]()
        with self._restated(folder):
            for page in pages.paginate(Bucket=self._bucket, Prefix=prefix, **start):
                found = (it["Key"].removeprefix(prefix) for it in page.get("Contents", ()))
                names += (it for it in found if it > after)
                if names and can_seek:  # a page of a versioned bucket can be empty
                    break
        return Page(sorted(names), page.get("IsTruncated", False))

    def delete(self, name: str) -> None:
        with suppress(_Expected), self._restated(name, "NoSuchKey"):
            self._client.delete_object(**self._where(name))

    def _where(self, name: str) -> dict[str, str]:
        return {"Bucket": self._bucket, "Key": self._prefix + name}

    @contextmanager
    def _restated(self, name: str, expected: str | None = None) -> Iterator[None]:
        """Turn boto3's errors into StoreFailed, and the error code `expected` into `_Expected`."""
        began_s = time.monotonic()
        keys = self._keys
        try:
            yield
        except Exception as error:
            kind = StoreRefused if isinstance(error, _MISCONFIGURED) else StoreFailed
            advice = ""
            if isinstance(error, ClientError):
                kind, advice = self._classify(error.response, expected)
            elif not isinstance(error, _FAULTS):
                # The sources of keys raise built-in exceptions, such as RuntimeError.
                if not (isinstance(keys, RefreshableCredentials) and keys.refresh_needed()):
                    raise
                kind = StaleKeys if self._keys_from == "env" else StoreRefused
                advice = (
                    f"the temporary keys ({self._keys_from}) have expired, or cannot be renewed"
                )
            is_tls = isinstance(error, SSLError)
            with self._renewal:  # concurrent requests share one new client
                pause_s = _RENEW_S if is_tls else 0
                is_due = began_s >= self._renewed_s + pause_s
                if is_due and (is_tls or issubclass(kind, StoreRefused)):
                    self._log_in(StoreFailed)
            text = redacted(str(error)).replace(" (reached max retries: 0)", "")
            raise kind(f"{self.url}/{name}: {advice}{advice and ': '}{text}") from error

    def _classify(self, answer: Any, expected: str | None) -> tuple[type[StoreFailed], str]:
        """Return the kind of exception for an error reply of S3, and the advice for the user."""
        code = answer.get("Error", {}).get("Code", "")
        status = answer["ResponseMetadata"]["HTTPStatusCode"]
        if code == expected:
            return _Expected, ""
        if code in _ADVICE:
            return StoreRefused, _ADVICE[code]
        if (code in _BAD_KEYS or status == 401) and self._keys_from == "env":
            return StaleKeys, "the store refuses the keys in the environment"
        if code in _BAD_KEYS or status in (401, 403):
            return StoreRefused, f"the store refuses the keys ({self._keys_from})"
        is_passing = status >= 500 or status in _PASSING or code in _PASSING
        return StoreFailed if is_passing else StoreRefused, ""
