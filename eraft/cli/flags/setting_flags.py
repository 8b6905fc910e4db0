"""A flag for each setting of a node."""

import argparse
from collections.abc import Mapping
from functools import partial
from typing import Any

from eraft.node.options import SETTINGS, Setting
from eraft.tools.files import text_files
from eraft.tools.settings.node_settings import flag


def add_flags(
    parser: argparse.ArgumentParser,
    settings: Mapping[str, Setting] = SETTINGS,
    without: tuple[str, ...] = (),
) -> None:
    """Add a flag for each setting; the namespace has only the flags that are given."""
    for name, it in settings.items():
        if name in without:
            continue
        add = partial(parser.add_argument, dest=name, default=argparse.SUPPRESS)
        # argparse takes % for a format. `zero` is the meaning of the value 0, if that is special.
        text = it.text.replace("%", "%%") + (it.zero and f"; 0 for {it.zero}")
        if it.default is True:
            add(flag(f"no_{name}"), action="store_false", help=f"do not {text}")
        elif it.kind is bool:
            add(flag(name), action="store_true", help=text)
        else:
            text += f" (default {it.default})" if it.default != "" else ""
            form = str(it.takes or "NAME") if it.kind is str else "N"
            add(
                flag(name), type=text_files.path if it.is_path else it.kind, metavar=form, help=text
            )


def given_flags(args: argparse.Namespace) -> dict[str, Any]:
    """Return the settings that were given as flags."""
    return {name: value for name, value in vars(args).items() if name in SETTINGS}
