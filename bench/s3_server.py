"""As much of S3 as an archive uses, in memory and on loopback, with delays and faults."""

import os
import threading
import time
from base64 import b64encode
from bisect import bisect_right, insort
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from hashlib import md5
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from zlib import crc32

CUT = (200, "cut")
"""The fault that executes a request, and ends the connection after the headers of the answer."""
SLOW_DOWN = (503, "SlowDown")
_SESSION = (
    "<Result><Credentials><AccessKeyId>{}</AccessKeyId><SecretAccessKey>s</SecretAccessKey>"
    "<SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>"
    "</Credentials></Result>"
)
_FIELDS = (
    "<LastModified>2030-01-31T14:05:00.000Z</LastModified><ETag>0</ETag><Size>900</Size>"
    "<StorageClass>STANDARD</StorageClass>"
)


class S3Server(ThreadingHTTPServer):
    """One bucket, by any name."""

    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Request)
        self.objects: dict[str, bytes] = {}
        self.names: list[str] = []
        self.lock = threading.Lock()
        self.key_id = "first"
        self.delay_s = 0.0
        self.fault: Callable[[Any], tuple[int, str] | None] = lambda request: None
        self.counts = Counter[str]()
        self.environment = {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.server_port}",
            "AWS_ACCESS_KEY_ID": self.key_id,
            "AWS_SECRET_ACCESS_KEY": "secret",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "NO_PROXY": "127.0.0.1",
        }

    def put(self, name: str, data: bytes) -> None:
        if name not in self.objects:
            insort(self.names, name)
        self.objects[name] = data

    def delete(self, name: str) -> None:
        if self.objects.pop(name, None) is not None:
            del self.names[bisect_right(self.names, name) - 1]


class _Request(BaseHTTPRequestHandler):
    server: S3Server
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_: object) -> None:
        """Log nothing."""

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        server, size_bytes = self.server, int(self.headers.get("Content-Length", 0))
        if len(data := self.rfile.read(size_bytes)) < size_bytes:
            return
        time.sleep(server.delay_s)
        with server.lock:
            server.counts["requests"] += 1
            fault = server.fault(self)
            status, body = fault if fault and fault != CUT else self._execute(data)
        if isinstance(body, str):
            body = f"<Error><Code>{body}</Code><Message>{body}</Message></Error>".encode()
        self.close_connection = fault == CUT
        self.send_response(status)
        self.send_header("Content-Length", str(len(body) + self.close_connection))
        self.end_headers()
        self.wfile.write(b"" if fault == CUT else body)

    do_PUT = do_DELETE = do_GET  # noqa: N815

    def _execute(self, data: bytes) -> tuple[int, bytes | str]:
        server, url = self.server, urlsplit(self.path)
        name = unquote(url.path)[1:].partition("/")[2]
        if f"Credential={server.key_id}/" not in self.headers["Authorization"]:
            return 403, "InvalidAccessKeyId"
        if url.query == "session":
            return 200, _SESSION.format(server.key_id).encode()
        if refusal := self._check_sums(data):
            return refusal
        if self.command == "DELETE":
            server.delete(name)
        elif self.command == "PUT":
            if name in server.objects and "If-None-Match" in self.headers:
                return 412, "PreconditionFailed"
            server.put(name, data)
        elif not name:
            return 200, self._page(dict(parse_qsl(url.query)))
        elif name in server.objects:
            return 200, server.objects[name][int(self.headers.get("Range", "bytes=0")[6:]) :]
        else:
            return 404, "NoSuchKey"
        return 200, b""

    def _check_sums(self, data: bytes) -> tuple[int, str] | None:
        """Take only MD5, as the strictest services do, but in a directory bucket only CRC32."""
        sums = {"Content-MD5": md5(data, usedforsecurity=False).digest()}
        if self.path.split("/")[1].partition("?")[0].endswith(("--x-s3", "--xa-s3")):
            sums = {"x-amz-checksum-crc32": crc32(data).to_bytes(4)}
            if "Content-MD5" in self.headers:
                return 501, "NotImplemented"
        elif any("checksum" in it.lower() for it in self.headers):
            return 400, "XAmzContentSHA256Mismatch"
        is_right = all(self.headers[name] == b64encode(it).decode() for name, it in sums.items())
        # A bucket with Object Lock takes no object without a checksum.
        return None if is_right or self.command != "PUT" else (400, "InvalidRequest")

    def _page(self, query: dict[str, str]) -> bytes:
        after = unquote(query.get("continuation-token", "")) or query.get("start-after")
        start = bisect_right(self.server.names, after or query["prefix"])
        count = int(query.get("max-keys", 1000))
        found = self.server.names[start : start + count + 1]
        names = [quote(it) for it in found if it.startswith(query["prefix"])]
        self.server.counts["listed"] += len(names[:count])
        text = "".join(f"<Contents><Key>{it}</Key>{_FIELDS}</Contents>" for it in names[:count])
        if len(names) > count:
            text += "<IsTruncated>true</IsTruncated>"
            text += f"<NextContinuationToken>{names[-2]}</NextContinuationToken>"
        return f"<Result><EncodingType>url</EncodingType>{text}</Result>".encode()


@contextmanager
def serving() -> Iterator[S3Server]:
    with S3Server() as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield server
        finally:
            server.shutdown()
