"""TLS to a source: the context for the options of its URL, and advice if a handshake fails."""

from __future__ import annotations

import functools
import operator
import os
import ssl
from typing import Final

from eraft.errors import ConfigError
from eraft.tools.failures import restated
from eraft.tools.files import text_files
from eraft.tools.importer.access.url import Options

CLIENT_CERTIFICATE: Final = (
    "if it wants a client certificate, as Redis does by default, give one that it trusts with"
    " ssl_certfile=FILE&ssl_keyfile=FILE in the URL's query"
)
_VERIFIES: Final = {
    prefix + word: word != "none"
    for word in ("none", "optional", "required")  # a client treats the last two alike
    for prefix in ("", "cert_")  # Celery writes CERT_NONE
}
_TRUTH: Final = {
    **dict.fromkeys(("1", "t", "true", "y", "yes", "on"), True),
    **dict.fromkeys(("0", "f", "false", "n", "no", "off"), False),
}
_VERSIONS: Final = {
    word: it for it in ssl.TLSVersion for word in (str(it.value), it.name.lower().replace("_", "."))
}
_FLAGS: Final = "names of ssl.VerifyFlags, such as VERIFY_X509_STRICT"

_UNVERIFIED: Final = "ssl_cert_reqs=none to verify nothing"
_OTHER_NAME: Final = "ssl_server_name=NAME with a name that it has, or ssl_check_hostname=false"
_ADVICE: Final = {9: _UNVERIFIED, 10: _UNVERIFIED, 62: _OTHER_NAME, 64: _OTHER_NAME}
"""By OpenSSL's code: not yet valid, expired, another host name, another IP address."""


def context(options: Options) -> ssl.SSLContext:
    """Return the context for a URL; ConfigError names an option that is wrong."""
    made = ssl.create_default_context()
    verifies = options.choose("ssl_cert_reqs", _VERIFIES, "none, optional or required") is not False
    checks_name = options.choose("ssl_check_hostname", _TRUTH, "true or false") is not False
    made.check_hostname = verifies and checks_name
    made.verify_mode = ssl.CERT_REQUIRED if verifies else ssl.CERT_NONE
    if flags := options.read("ssl_include_verify_flags", _flags, _FLAGS):
        made.verify_flags |= flags
    if flags := options.read("ssl_exclude_verify_flags", _flags, _FLAGS):
        made.verify_flags &= ~flags
    if version := options.choose("ssl_min_version", _VERSIONS, "TLSv1.2 or TLSv1.3"):
        made.minimum_version = version
    if ciphers := options.get("ssl_ciphers"):
        with restated(ssl.SSLError, ConfigError, "ssl_ciphers in the URL"):
            made.set_ciphers(ciphers)
    _load_cas(made, options)
    _load_certificate(made, options)
    return made


def _flags(text: str) -> ssl.VerifyFlags:
    names = text.strip("[]").split(",")
    return functools.reduce(operator.or_, (ssl.VerifyFlags[it.strip()] for it in names))


def _path(options: Options, name: str) -> str | None:
    """Return the readable file or directory that an option names, None if it is not given."""
    if name not in options:
        return None
    path = text_files.path(options[name])
    with restated(OSError, ConfigError, f"{name} in the URL: {path}"):
        (os.scandir(path) if name == "ssl_ca_path" else open(path, "rb")).close()  # noqa: SIM115
    return path


def _load_cas(made: ssl.SSLContext, options: Options) -> None:
    """Trust the CAs of the options, beside those of the system."""
    for name, argument, value in (
        ("ssl_ca_certs", "cafile", _path(options, "ssl_ca_certs")),
        ("ssl_ca_path", "capath", _path(options, "ssl_ca_path")),
        ("ssl_ca_data", "cadata", options.get("ssl_ca_data")),
    ):
        try:
            if value:
                made.load_verify_locations(**{argument: value})
        except (ssl.SSLError, TypeError):  # the latter for text that is not ASCII
            raise ConfigError(f"{name} in the URL has no certificate in PEM format") from None


def _load_certificate(made: ssl.SSLContext, options: Options) -> None:
    certificate, key = _path(options, "ssl_certfile"), _path(options, "ssl_keyfile")
    if certificate is None:
        if key or "ssl_password" in options:
            raise ConfigError("ssl_keyfile and ssl_password in the URL need ssl_certfile")
        return
    is_encrypted = False

    def password() -> bytes:  # without this, OpenSSL would ask at the terminal
        nonlocal is_encrypted
        is_encrypted = True
        return os.fsencode(options.get("ssl_password", ""))

    try:
        made.load_cert_chain(certificate, key, password)
    except ssl.SSLError as error:
        if is_encrypted and error.reason != "KEY_VALUES_MISMATCH":
            advice = "correct" if options.get("ssl_password") else "give its passphrase as"
            raise ConfigError(
                f"{key or certificate} is encrypted: {advice} ssl_password in the URL"
            ) from None
        raise ConfigError(
            "ssl_certfile and ssl_keyfile in the URL need a certificate and its key, in PEM format"
        ) from None


def explain(error: OSError) -> str:
    """Return why a handshake has failed, and which option helps."""
    if isinstance(error, ssl.SSLCertVerificationError):
        other = f"ssl_ca_certs=FILE with the certificate of its CA, or {_UNVERIFIED}"
        return (
            f"its certificate is not accepted ({error.verify_message.rstrip('.')}). Add to the"
            f" URL's query: {_ADVICE.get(error.verify_code, other)}"
        )
    why = (
        "no answer" if isinstance(error, TimeoutError) else getattr(error, "reason", None) or error
    )
    return (
        f"TLS failed ({why}). If this port has no TLS, begin the URL with redis://;"
        f" {CLIENT_CERTIFICATE}"
    )
