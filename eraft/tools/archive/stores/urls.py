"""Checks for likely mistakes in the URL of an archive, and in the environment variables of S3.

Any text is the name of some directory or prefix. So a mistake would put the archive in a place
where nobody looks for it. `open_store` calls these checks.
"""

import os
import re
from typing import Final

from eraft.errors import ConfigError
from eraft.tools.settings import environment

_STRAY: Final = r"""^[\s'"`\u2018-\u201e]|[\s'"`\u2018-\u201e]$|\s#|[\0-\x1f\u200b\ufeff]"""
"""Matches what a file of variables can leave in a value by mistake: see `_HAS_STRAY`."""
_HAS_STRAY: Final = "has quotes, blanks, a comment, a line end or a byte order mark"
_FLAWS: Final = {
    r"^$": "is empty, as after a byte order mark in a file of variables",
    _STRAY: _HAS_STRAY,
    r"^s3://[^/]*:.*@": "has keys, which belong in variables such as AWS_ACCESS_KEY_ID",
    r"^s3://(?![\w.-]+(/|$)|arn:aws[\w-]*:s3:\w)": "names no bucket",
    r"^s3://.*([?#]|&\w+=)": "has options, which belong in variables such as AWS_ENDPOINT_URL",
    r"^s3://.*(//[^/]|\$[\w{(]|\{\{)": "has an empty part, or a variable that was not replaced",
    r"^(?!s3://)([^/]*:|[sS]3//|.*://|[^/]*\.amazonaws\.com)": "names another kind of store",
}
_VARIABLE: Final = re.compile(
    r"AWS_((SECRET_)?ACCESS_KEY|SESSION_TOKEN|ENDPOINT_URL|(DEFAULT_)?REGION|\w*FILE$)"
)


def flaw_of(url: str) -> str:
    """Return why a URL is probably a mistake, "" if it is sound."""
    return next((why for pattern, why in _FLAWS.items() if re.search(pattern, url)), "")


def redacted(text: str) -> str:
    """Return a text without the logins and the queries of its URLs."""
    text = re.sub(r"(\?|%3F|&\w+=|%26)\S+", r"\1...", text)
    return re.sub(r"(//|s3:)[^/\s]+:\S*@", r"\1...", text)


def check_variables() -> None:
    """Raise ConfigError if a variable of boto3 has kept the quotes or the line end of its file."""
    environment.check_names("AWS_")
    for name, value in os.environ.items():
        if _VARIABLE.match(name) and re.search(_STRAY, value):
            raise ConfigError(f"the variable {name!r} {_HAS_STRAY}: mend the file that sets it")
