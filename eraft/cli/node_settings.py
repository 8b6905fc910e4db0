"""A node's settings, from a TOML file and from flags. Flags override the file."""

import argparse
import ast
import difflib
import inspect
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from functools import partial
from itertools import pairwise
from typing import Any, Final, get_type_hints

from eraft.cli import address
from eraft.cli.files import text_files, toml_file
from eraft.errors import ConfigError
from eraft.node import skipped_commands
from eraft.node.options import PORTS, SETTINGS, NodeOptions

KINDS: Final = {name: it for name, it in get_type_hints(NodeOptions).items() if name in SETTINGS}
DEFAULTS: Final = asdict(NodeOptions(""))
NUMBERS: Final = [name for name, kind in KINDS.items() if kind in (int, float)]
ADDRESSES: Final = [name for name, it in SETTINGS.items() if it.metavar == "H:P"]
_NODE_PATHS: Final = [name for name, it in SETTINGS.items() if it.metavar in ("DIR", "FILE")]
PATHS: Final = (*_NODE_PATHS, "certs", "password_file")
"""Settings of `eraft serve` and `eraft up` that are paths."""


def _read_help() -> Iterator[tuple[str, str]]:
    """Yield each setting with its docstring as a phrase. Only the source has those of fields."""
    declaration = ast.parse(inspect.getsource(NodeOptions)).body[0]
    for statements in pairwise(ast.iter_child_nodes(declaration)):
        match statements:
            case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                yield name, text[0].lower() + text[1:].removesuffix(".")


HELP: Final = dict(_read_help())


def add_flags(parser: argparse.ArgumentParser, without: tuple[str, ...] = ()) -> None:
    """Add a flag for each setting, numbers last; the namespace has only the given flags."""
    for name in sorted((it for it in SETTINGS if it not in without), key=lambda it: it in NUMBERS):
        setting, text = SETTINGS[name], HELP[name].replace("%", "%%")
        add = partial(parser.add_argument, flag(name), default=argparse.SUPPRESS)
        if KINDS[name] is bool:
            add(action="store_true", help=text)
        else:
            add(
                type=text_files.path if name in PATHS else KINDS[name],
                metavar="N" if name in NUMBERS else "|".join(setting.choices) or setting.metavar,
                help=text if DEFAULTS[name] == "" else f"{text} (default {DEFAULTS[name]})",
            )


def flag(name: str) -> str:
    """Return the flag of a setting."""
    return "--" + name.replace("_", "-")


def flag_words(name: str, value: object) -> list[str]:
    """Return the words that give a setting on a command line."""
    return [flag(name)] if value is True else [flag(name), str(value)]


def given_flags(args: argparse.Namespace) -> dict[str, Any]:
    """Return the settings that were given as flags."""
    return {name: value for name, value in vars(args).items() if name in KINDS}


def load(path: str | None, flags: Mapping[str, Any]) -> NodeOptions:
    """Return the node's settings.

    Raises:
        ConfigError: the file cannot be read or is not TOML, a key is unknown, or
            a value has the wrong type or is out of range. The message names the
            file or the flag.
    """
    values = read_file(path) if path else {}
    named = {name: f"{path}: {name}" for name in values}
    values.update(flags)
    named.update({name: flag(name) for name in flags})
    if not values.get("data_dir"):
        where = f"{path}: data_dir is missing" if path else "--data-dir is missing"
        raise ConfigError(f"{where}: give the directory that `eraft init` has formatted")
    options = NodeOptions(**values)
    check(options, named)
    return options


def read_file(path: str, kinds: Mapping[str, type] = KINDS) -> dict[str, Any]:
    """Return the settings in a TOML file; ConfigError for unknown names and wrong types."""
    values = toml_file.read(path, kinds)
    for name, value in values.items():
        if name not in kinds:
            near = difflib.get_close_matches(name, kinds, 1)
            hint = f" (did you mean {near[0]!r}?)" if near else ""
            if isinstance(value, dict):
                hint = f": settings have no sections, so remove the line [{name}]"
            raise ConfigError(f"{path}: unknown key {name!r}{hint}; known keys: {', '.join(kinds)}")
        found = _typed(path, name, value, kinds[name])
        values[name] = text_files.path_beside(found, path) if name in PATHS and found else found
    return values


def _typed(path: str, name: str, value: Any, kind: type) -> Any:
    if kind is float and type(value) is int:
        return float(value)
    # A list and a table say the same as the text.
    if name == "machines" and isinstance(value, dict):
        value = [f"{machine}={where}" for machine, where in value.items()]
    if name in toml_file.LISTS and isinstance(value, list):
        value = ",".join(map(str, value))
    if type(value) is not kind:
        raise ConfigError(f"{path}: {name} = {value!r} is not {toml_file.EXPECTED[kind]}")
    return value


def check(options: NodeOptions, named: Mapping[str, str]) -> None:
    """Refuse values with which a node cannot run; `named` has the source of each."""
    named = {name: named.get(name, name) for name in SETTINGS}
    for name, value in asdict(options).items():
        _check_value(name, value, named[name])
    if options.peers_at:
        listed = address.named(options.peers_at, named["peers_at"], "NODE_ID=HOST:PEERPORT")
        for index, (name, where) in enumerate(listed):
            address.parse(where, named["peers_at"])
            if name in dict(listed[:index]):
                raise ConfigError(f"{named['peers_at']}: {name} is listed twice")
    skipped_commands.parse(options.skip_commands, named["skip_commands"])
    bound: dict[str, str] = {}
    for name in PORTS:
        text = getattr(options, name)
        if text and not text.endswith(":0") and bound.setdefault(text, name) != name:
            raise ConfigError(f"{named[name]}: {text} is already the {bound[text]} address")
    _check_tls(options, named)
    if options.election_ticks <= options.heartbeat_ticks:
        raise ConfigError(
            f"{named['election_ticks']}: {options.election_ticks} has to be more than "
            f"heartbeat_ticks, which is {options.heartbeat_ticks}: otherwise every "
            "heartbeat comes too late"
        )


def _check_value(name: str, value: Any, source: str) -> None:
    """Refuse a value that the declaration of its setting does not allow."""
    setting = SETTINGS[name]
    if name in ADDRESSES and (value or name in ("peer", "admin")):
        address.parse(value, source, port_zero=name in PORTS)
    if setting.choices and value not in setting.choices:
        raise ConfigError(f"{source}: {value!r} is not {' or '.join(setting.choices)}")
    minimum = 0 if setting.share else setting.min
    if name in NUMBERS and not minimum <= value <= setting.max:  # refuses NaN too
        raise ConfigError(f"{source}: {value} is not from {minimum} to {setting.max}")
    if setting.share and 0 < value < setting.min:
        hint = "0 stands for a share of the machine's memory"
        raise ConfigError(f"{source}: {value} is less than {setting.min}; {hint}")


def _check_tls(options: NodeOptions, named: Mapping[str, str]) -> None:
    files = ("tls_cert", "tls_key", "tls_ca")
    given = [name for name in files if getattr(options, name)]
    missing = [name for name in files if name not in given]
    if given and missing:
        raise ConfigError(f"{named[given[0]]} needs {' and '.join(missing)} too")
    for name in ("client_tls", "tls_only", "tls_client_certs"):
        if getattr(options, name) and not given:
            raise ConfigError(f"{named[name]} needs tls_cert, tls_key and tls_ca")
    if not options.client and not options.client_tls:
        raise ConfigError(f"{named['client']}: a node needs client or client_tls")
