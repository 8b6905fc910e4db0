"""A node's settings, from a TOML file and from flags. Flags override the file.

`SETTINGS` describes each setting. Its `takes` is a range of numbers, a choice such as "a|b", or a
placeholder such as "H:P" for an address. If `zero` is set, it says what the value 0 means, which is
then allowed besides the range.
"""

import difflib
import os
from collections.abc import Container, Mapping
from typing import Any, Final

from eraft import schema
from eraft.errors import ConfigError, ProtocolError
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS
from eraft.node.options import PORTS, SETTINGS, NodeOptions, Setting
from eraft.node.replica import skipped_commands
from eraft.tools.files import text_files, toml_file
from eraft.tools.settings import address

ADDRESSES: Final = tuple(name for name, it in SETTINGS.items() if it.takes == "H:P")
PATHS: Final = tuple(name for name, it in SETTINGS.items() if it.is_path)
TLS_FILES: Final = ("tls_cert", "tls_key", "tls_ca")


def flag(name: str) -> str:
    """Return the flag of a setting."""
    return "--" + name.replace("_", "-")


def flag_words(name: str, value: object) -> list[str]:
    """Return the words that give a setting on a command line."""
    return [flag(name)] if value is True else [flag(name), str(value)]


def misplaced(given: str) -> str:
    """Return advice if a key or a flag names a setting of the whole cluster, or else ""."""
    name = given.partition("=")[0].lstrip("-").replace("_", "-").lower()
    advice = f"is a setting of the whole cluster: run `CONFIG SET {name} VALUE` once, at any node"
    return advice if os.fsencode(name) in CLUSTER_SETTINGS else ""


def load(path: str | None, flags: Mapping[str, Any]) -> NodeOptions:
    """Return the node's settings.

    Raises:
        ConfigError: the file cannot be read or is not TOML, a key is unknown, or
            a value has the wrong type or is out of range. The message names the
            file or the flag.
    """
    values = read_file(path, overridden=flags) if path else {}
    named = {name: f"{path}: {name}" for name in values}
    values.update(flags)
    named.update({name: flag(name) for name in flags})
    if not values.get("data_dir"):
        where = f"{path}: data_dir is missing" if path else "--data-dir is missing"
        raise ConfigError(f"{where}: give the directory that `eraft init` has formatted")
    options = NodeOptions(**values)
    check(options, named)
    return options


def read_file(
    path: str, settings: Mapping[str, Setting] = SETTINGS, overridden: Container[str] = ()
) -> dict[str, Any]:
    """Return the settings in a TOML file; ConfigError for unknown names and wrong types.

    The paths of the `overridden` settings are left as they are written, as nothing uses them.
    """
    kinds = {name: it.kind for name, it in settings.items()}
    values = toml_file.read(path)
    for name, value in values.items():
        if name not in kinds:
            if advice := misplaced(name):
                raise ConfigError(f"{path}: {name} {advice}")
            near = difflib.get_close_matches(name, kinds, 1)
            hint = f" (did you mean {near[0]!r}?)" if near else ""
            if isinstance(value, dict):
                hint = f": settings have no sections, so remove the line [{name}]"
            raise ConfigError(f"{path}: unknown key {name!r}{hint}; known keys: {', '.join(kinds)}")
        values[name] = _typed(path, name, value, kinds[name])
        if value and settings[name].is_path and name not in overridden:
            values[name] = _path_in(path, name, value)
    return values


def _path_in(file: str, name: str, text: str) -> str:
    """Return the path that a setting in a file means. A relative one counts from that file.

    A relative `data_dir` has to mean the same from the working directory. Earlier releases have put
    the data there, and a node that looked elsewhere would begin empty.
    """
    given = text_files.path(text)
    directory = os.path.dirname(os.path.abspath(file))
    found = os.path.join(directory, given)
    if name == "data_dir" and not os.path.isabs(given) and not os.path.samefile(directory, "."):
        raise ConfigError(
            f"{file}: data_dir is relative, and could mean {found} or {os.path.abspath(given)}:"
            " write the absolute path of the directory that has the data"
        )
    return found


def _typed(path: str, name: str, value: Any, kind: type) -> Any:
    if kind is float and type(value) is int:
        return float(value)
    # A TOML array or table is turned into the text that the flag would have.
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
    for name, setting in SETTINGS.items():
        _check_value(name, setting, getattr(options, name), named[name])
    if options.peers_at:
        what = named["peers_at"]
        listed = address.named(options.peers_at, what, "NODE_ID=HOST:PEERPORT")
        for index, (name, where) in enumerate(listed):
            address.parse(where, what)
            if name in dict(listed[:index]):
                raise ConfigError(f"{what}: {name} is listed twice")
    # This is called only for its ConfigError.
    skipped_commands.parse(options.skip_commands, named["skip_commands"])
    bound = [getattr(options, name) for name in PORTS]
    for n, text in enumerate(bound):
        if text and text in bound[:n] and not text.endswith(":0"):
            other = PORTS[bound.index(text)]
            raise ConfigError(f"{named[PORTS[n]]}: {text} is already the {other} address")
    _check_tls(options, named)
    if options.election_ticks <= options.heartbeat_ticks:
        raise ConfigError(
            f"{named['election_ticks']}: {options.election_ticks} has to be "
            f"more than heartbeat_ticks, which is {options.heartbeat_ticks}: otherwise every "
            "heartbeat comes too late"
        )


def check_registered(options: NodeOptions, named: Mapping[str, str]) -> None:
    """Refuse names and addresses that other nodes would refuse, for a node that has to register."""
    try:
        for name in ("machine", "zone"):
            schema.name(getattr(options, name), named.get(name, name))
        for name in (f"advertise_{port}" for port in PORTS):
            schema.address(getattr(options, name), named.get(name, name), optional=True)
    except ProtocolError as error:
        raise ConfigError(str(error)) from None


def _check_value(name: str, setting: Setting, value: Any, what: str) -> None:
    if isinstance(setting.takes, tuple):
        minimum, maximum = setting.takes
        if setting.zero and 0 < value < minimum:
            raise ConfigError(
                f"{what}: {value} is less than {minimum}; 0 stands for {setting.zero}"
            )
        minimum = 0 if setting.zero else minimum
        if not minimum <= value <= maximum:  # refuses NaN too
            raise ConfigError(f"{what}: {value} is not from {minimum} to {maximum}")
    elif "|" in setting.takes and value not in setting.takes.split("|"):
        raise ConfigError(f"{what}: {value!r} is not {setting.takes.replace('|', ' or ')}")
    elif name in ADDRESSES and (value or name in ("peer", "admin")):
        address.parse(value, what, port_zero=name in PORTS)


def _check_tls(options: NodeOptions, named: Mapping[str, str]) -> None:
    given = [name for name in TLS_FILES if getattr(options, name)]
    missing = [name for name in TLS_FILES if name not in given]
    if given and missing:
        raise ConfigError(f"{named[given[0]]} needs {' and '.join(missing)} too")
    for name in ("client_tls", "tls_only", "tls_client_certs"):
        if getattr(options, name) and not given:
            raise ConfigError(f"{named[name]} needs tls_cert, tls_key and tls_ca")
    if not options.client and not options.client_tls:
        raise ConfigError(f"{named['client']}: a node needs client or client_tls")
