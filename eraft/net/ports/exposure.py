"""Checks of which ports have TLS, above all those that are exposed to other machines.

A port is *exposed* if it is bound at an address other than loopback. `check_exposed` refuses an
exposed peer, admin or HTTP port without TLS, unless the setting `insecure` allows that. `eraft
serve`, `eraft dev` and `Host.member` call it before any port is bound.

A *company's certificate* (`client_tls_cert`) may come from any CA, and is shown only to Redis
clients. The *machine's* own one (`tls_cert`) comes from the cluster's CA.
"""

import logging
from dataclasses import replace

from eraft.errors import ConfigError
from eraft.net.ports.advertised import check_name
from eraft.node.options import CLIENT_TLS_FILES, PORTS, SENTINEL_PORTS, NodeOptions
from eraft.storage.directory import Identity
from eraft.types import is_loopback, split_address

logger = logging.getLogger("eraft")


def with_directory(options: NodeOptions, identity: Identity) -> NodeOptions:
    """Return the settings of the node that a directory belongs to.

    A directory of the first release turns `insecure` on. That release had neither passwords
    nor TLS, and its settings for several machines have to keep working.
    """
    if not identity.insecure or options.insecure:
        return options
    if not options.tls_cert and any(map(is_exposed, (getattr(options, it) for it in PORTS))):
        logger.warning(
            "INSECURE: this directory was created by an eraft without passwords and TLS, so other"
            " machines can connect without TLS, and without a password until you set one: see"
            " docs/operate/security.md"
        )
    return replace(options, insecure=True)


def check_exposed(options: NodeOptions) -> None:
    """Raise ConfigError for ports that others reach without TLS; with `insecure`, only warn."""
    for name in ("peer", "admin", "http"):
        text = getattr(options, name)
        if not is_exposed(text):
            continue
        if not options.tls_cert:
            why = f"the {name} address {text} is not loopback, and nothing there is encrypted"
            if not options.insecure:
                # If the host name does not even resolve, that is the more useful error.
                check_name(split_address(text)[0], f"{name} address {text}")
                raise ConfigError(
                    f"{why}: give tls_cert, tls_key and tls_ca, which `eraft certs` makes, or"
                    " --insecure in a network that you trust"
                )
            logger.warning("%s: anybody who reaches it can read and write everything", why)
        elif not options.tls_only:
            logger.warning(
                "the %s address %s also accepts connections without TLS: set tls_only once all"
                " nodes have certificates",
                name,
                text,
            )


def check_client_files(options: NodeOptions) -> None:
    """Raise ConfigError if a company's certificate is incomplete, or if no port would show it."""
    given = [name for name in CLIENT_TLS_FILES if getattr(options, name)]
    for needed in ("client_tls_cert", "client_tls_key"):
        if given and needed not in given:
            raise ConfigError(f"{given[0]} needs {needed} too")
    if given and not options.client_tls:
        raise ConfigError(
            "client_tls_cert needs the port client_tls, and the machine's own certificate from"
            " `eraft certs`; with `eraft up`, give --certs"
        )


def is_encrypted(options: NodeOptions, name: str) -> bool:
    """Return whether a port takes only TLS."""
    # A client of Sentinel goes on to a client port, and uses TLS for both or for neither. So the
    # Sentinel ports take TLS only if the node has no plain client port.
    if name in SENTINEL_PORTS:
        return not options.client
    return name == "client_tls" or (options.tls_only and name != "client")


def is_exposed(address: str) -> bool:
    """Return whether a port that is bound at an address can be reached by other machines."""
    return bool(address) and not is_loopback(address.rpartition(":")[0].strip("[]"))
