"""Settings from environment variables: `ERAFT_DATA_DIR` is the setting `data_dir`."""

from __future__ import annotations

import difflib
import os
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from eraft.errors import ConfigError
from eraft.node.options import Setting
from eraft.tools.files import text_files
from eraft.tools.files.toml_file import EXPECTED
from eraft.tools.settings.node_settings import misplaced

_PREFIX: Final = "ERAFT_"
_TRUTHS: Final = {
    **dict.fromkeys(("true", "yes", "on", "1"), True),
    **dict.fromkeys(("false", "no", "off", "0"), False),
}
_SIMILAR: Final = 0.9
"""How closely a variable must resemble a setting to count as misspelt. The bar is high, because
Kubernetes sets variables such as ERAFT_PORT, which are no mistake.
"""


def variable(name: str) -> str:
    """Return the variable of a setting."""
    return _PREFIX + name.upper()


def text(name: str) -> str:
    """Return a setting in the environment, "" if it is not there."""
    return os.environ.get(variable(name), "").strip()  # an .env file may have Windows' line ends


def check_names(prefix: str = _PREFIX) -> None:
    """Refuse a variable of this prefix whose name is not ASCII, as it would be overlooked.

    That happens to the first variable of an .env file with a byte order mark.
    """
    for name in os.environ:
        if prefix in name and not name.isascii():
            raise ConfigError(
                f"the name of the variable {name!a} has a byte order mark or another stray"
                " character: save the file that sets it as UTF-8 without a mark"
            )


def read(settings: Mapping[str, Setting]) -> dict[str, Any]:
    """Return the settings whose variables are not empty; ConfigError names a wrong one."""
    return {name: _typed(name, it) for name, it in settings.items() if text(name)}


def _typed(name: str, setting: Setting) -> Any:
    given = text(name)
    kind = setting.kind
    if setting.is_path:
        return text_files.path(given)
    try:
        return _TRUTHS[given.lower()] if kind is bool else kind(given)
    except (KeyError, ValueError):
        raise ConfigError(f"{variable(name)}={given!r} is not {EXPECTED[kind]}") from None


def misspelt(names: Collection[str]) -> Iterator[str]:
    """Yield a warning for each variable that resembles one of these settings.

    A variable that names a setting of the whole cluster gets one too, as it has no effect.
    """
    known = [*map(variable, names)]
    for given in sorted(os.environ.keys() - known):
        if given.startswith(_PREFIX) and (advice := misplaced(given.removeprefix(_PREFIX))):
            yield f"the variable {given} is ignored, as it {advice}"
        elif near := difflib.get_close_matches(given.upper(), known, 1, _SIMILAR):
            yield f"the variable {given} is ignored: did you mean {near[0]}?"
