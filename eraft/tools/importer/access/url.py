"""The URL of the Redis that is imported, with the options that redis-py takes in its query.

Users paste their application's URL, so options that only tune a client are ignored. No error or
warning may show a part of a password, even of one that was not percent-encoded.
"""

from __future__ import annotations

import difflib
import os
import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, TypeVar
from urllib.parse import SplitResult, parse_qsl, quote, unquote, urlsplit

from eraft.errors import ConfigError
from eraft.net.ports.advertised import format_address
from eraft.tools.importer.soundness.flaws import warn

_T = TypeVar("_T")

_TLS_SCHEMES: Final = ("rediss", "valkeys")
_SOCKET_SCHEMES: Final = ("unix", "redis+socket")
_SCHEMES: Final = ("redis", "valkey", *_TLS_SCHEMES, *_SOCKET_SCHEMES)
_FORM: Final = (
    "the source is not redis://[user:password@]host:port[/database], the same with rediss:// for"
    " TLS, or unix:///path"
)
_ENCODE: Final = "In a password, write / ? # [ ] & + % as %2F %3F %23 %5B %5D %26 %2B %25"
_SENTINELS: Final = "name one sentinel, as in redis://HOST:26379?master_name=NAME"
_REMOTE_FILE: Final = ". To import a remote file, pipe it to `eraft import -`"
_BLANKS_AND_QUOTES: Final = " \t\r\n\"'"
"""An .env file or a unit file may leave these around a URL."""

_SECRETS: Final = ("password", "sentinel_password", "ssl_password")
_OPTIONS: Final = (
    *_SECRETS,
    *("db", "username", "master_name", "sentinel_username"),
    *("socket_timeout", "socket_connect_timeout"),
    *("ssl_cert_reqs", "ssl_check_hostname", "ssl_server_name", "ssl_certfile", "ssl_keyfile"),
    *("ssl_ca_certs", "ssl_ca_path", "ssl_ca_data", "ssl_min_version", "ssl_ciphers"),
    *("ssl_include_verify_flags", "ssl_exclude_verify_flags"),
)
_SYNONYMS: Final = {"virtual_host": "db"}
"""Celery's name in the URL of a Unix socket."""
_OF_APPLICATIONS: Final = frozenset(
    {"protocol", "decode_responses", "legacy_responses", "encoding", "encoding_errors"}
    | {"client_name", "lib_name", "lib_version", "socket_keepalive", "socket_read_size"}
    | {"max_connections", "timeout", "health_check_interval", "retry_on_timeout", "retry_on_error"}
)
"""With these, an application tunes redis-py. They say nothing about the server or its data."""


class Options(dict[str, str]):
    """The options in a URL's query that have an effect."""

    def read(self, name: str, parse: Callable[[str], _T], wanted: str) -> _T | None:
        """Return a parsed option, None if it is not given; ConfigError says what is `wanted`."""
        try:
            return parse(self[name]) if name in self else None
        except (ValueError, KeyError):
            raise ConfigError(f"{name} in the URL takes {wanted}") from None

    def choose(self, name: str, choices: Mapping[str, _T], wanted: str) -> _T | None:
        """Return the meaning of an option that is one of some words, in any case."""
        return self.read(name, lambda it: choices[it.lower()], wanted)


class Url(NamedTuple):
    """A URL whose user, password and database are among the options, wherever they stood."""

    where: str
    """host:port, or the absolute path of a Unix socket."""
    is_tls: bool
    options: Options
    shown: str
    """The same URL with PASSWORD for each secret."""


def is_url(source: str) -> bool:
    """Return whether a source is meant as a server. If so, it may contain a password."""
    scheme, colon, _ = source.strip(_BLANKS_AND_QUOTES).lower().partition(":")
    if colon and scheme in _SCHEMES:
        return "://" in source or not os.path.lexists(source)
    return bool(re.search("://|:.*@", source)) and not os.path.lexists(source)


def read(source: str) -> Url:
    """Return the parts of a URL, and warn of options without an effect; ConfigError if wrong."""
    url = _split(source)
    given = _read_query(url.query)
    is_tls = url.scheme in _TLS_SCHEMES
    if not is_tls and (of_tls := [it for it in given if it.startswith("ssl_")]):
        raise ConfigError(f"{of_tls[0]} in the URL needs TLS: begin the URL with rediss://")
    options = Options(given)
    for name, text in (("username", url.username), ("password", url.password)):
        if text:
            options[name] = _decoded(text)
    if url.scheme in _SOCKET_SCHEMES:
        where = _socket_path(url)
    else:
        where = _address(url)
        if database := _decoded(url.path).strip("/"):
            options.setdefault("db", database)
    return Url(where, is_tls, options, _shown(url, given))


def _split(source: str) -> SplitResult:
    text = source.strip()
    if text[:1] in ("'", '"'):
        text = text.strip(_BLANKS_AND_QUOTES)
    try:
        url = urlsplit(text)
    except ValueError:
        raise ConfigError(f"{_FORM}. {_ENCODE}") from None
    if "sentinel" in url.scheme and "://" in text:
        raise ConfigError(f"{_FORM}. For a master behind sentinels, {_SENTINELS}")
    if url.scheme not in _SCHEMES:
        raise ConfigError(_FORM + (_REMOTE_FILE if url.netloc else ""))
    if url.fragment or ("@" in url.path and (url.netloc or url.scheme not in _SOCKET_SCHEMES)):
        raise ConfigError(f"{_FORM}. {_ENCODE}")
    return url


def _decoded(text: str) -> str:
    return unquote(text, errors="surrogateescape")


def _address(url: SplitResult) -> str:
    if not url.hostname:
        raise ConfigError(_FORM)
    try:
        return format_address(_decoded(url.hostname), url.port or 6379)
    except ValueError:
        raise ConfigError("the URL needs one host, and a port from 1 to 65535") from None


def _socket_path(url: SplitResult) -> str:
    if url.hostname or not url.path:
        raise ConfigError("write a Unix socket as unix:///path, with three slashes")
    return os.path.abspath(_decoded(url.path))


def _read_query(query: str) -> dict[str, str]:
    """Return the options that have an effect.

    An unknown one is no error, as the URL may also serve another client, which knows it.
    """
    found: dict[str, str] = {}
    secret = ""
    pairs = parse_qsl(query, keep_blank_values=True, errors="surrogateescape")
    known = {*_OPTIONS, *_SYNONYMS, *_OF_APPLICATIONS}
    if any("@" in name + value for name, value in pairs if name not in known):
        raise ConfigError(f"{_FORM}. {_ENCODE}")  # the rest of a password with a question mark
    for written, value in pairs:
        name = _SYNONYMS.get(written, written)
        if name in _OPTIONS:
            secret = name if name in _SECRETS else ""
            if not value:
                warn(f"{name} in the URL is empty, and is ignored")
            elif found.setdefault(name, value) != value:
                raise ConfigError(f"the URL gives {name} twice")
        elif name not in _OF_APPLICATIONS:
            warn(_unknown(name, secret))
    return found


def _unknown(name: str, after_secret: str) -> str:
    if after_secret:  # the name may be the rest of that secret, so it is not shown
        return f"an option after {after_secret} in the URL is unknown, and is ignored. {_ENCODE}"
    similar = difflib.get_close_matches(name.lower(), _OPTIONS, 1)
    hint = f"; did you mean {similar[0]}?" if similar else ""
    return f"the option {name!r} in the URL is unknown, and is ignored{hint}"


def _shown(url: SplitResult, given: dict[str, str]) -> str:
    login, at, address = url.netloc.rpartition("@")
    if url.password:
        login = f"{url.username}:PASSWORD"
    query = "&".join(
        f"{name}={'PASSWORD' if name in _SECRETS else quote(os.fsencode(value), '/~:')}"
        for name, value in given.items()
    )
    slashes = "//" if url.netloc or url.path.startswith("/") else ""
    return f"{url.scheme}:{slashes}{login}{at}{address}{url.path}{query and '?'}{query}"
