"""The supervisor's RPC port, for other machines and operators: one JSON line each way."""

from __future__ import annotations

import asyncio
import errno
import ssl
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

import orjson

from eraft import limits, schema
from eraft.errors import ProtocolError
from eraft.net.peers.dialler import DIAL_TIMEOUT_S
from eraft.net.ports import binding
from eraft.net.ports.acceptor import Context
from eraft.net.ports.advertised import reason
from eraft.net.ports.lookup import look_up
from eraft.net.tls.remote_certificate import is_member
from eraft.tools.failures import CommandFailed
from eraft.tools.settings import address
from eraft.tools.supervisor.machines.stream_server import StreamServer

Handle = Callable[[dict[str, Any]], object]
"""Returns the answer to a request, of which `schema` makes JSON; ProtocolError if there is none."""


def serve(
    where: str, handle: Handle, context: Context | None, cluster: str, others: Iterable[str] = ()
) -> StreamServer:
    """Open the port; CommandFailed if that is impossible.

    With a `context`, only certificates of this cluster are answered: the CA may also have signed
    those of other clusters. `others` are the addresses of all machines.
    """

    async def respond(reader: asyncio.StreamReader, transport: asyncio.BaseTransport) -> bytes:
        line = await reader.readline()
        if context is not None and not is_member(transport, cluster):
            return _error(f"this machine accepts only certificates of cluster {cluster!r}")
        return _answer(line, handle)

    host, port = address.parse(where, "machine")
    try:
        listeners = binding.bind(host, port, others, encrypted=context is not None)
        return StreamServer("machine", listeners, respond, context)
    except (OSError, UnicodeError) as error:
        why = f"machine address {where}: {reason(error, host)}"
        in_use = getattr(error, "errno", None) == errno.EADDRINUSE
        hint = "is `eraft up` already running?" if in_use else "is that this machine's address?"
        raise CommandFailed(f"{why}; {hint}") from error  # the address may appear later


def _answer(line: bytes, handle: Handle) -> bytes:
    try:
        request = schema.mapping(schema.document(line, "request"), "request")
        return schema.dumps({"ok": handle(request)}, option=orjson.OPT_NON_STR_KEYS) + b"\n"
    except ProtocolError as error:
        return _error(str(error))


def _error(why: str) -> bytes:
    return orjson.dumps({"error": why}) + b"\n"


async def _connect(
    host: str, port: int, context: ssl.SSLContext | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first address of a host that takes the connection."""
    connect = partial(
        asyncio.open_connection,
        ssl=context,
        server_hostname=None if context is None else host,
        limit=limits.MACHINE_REPORT_BYTES,
    )
    *others, last = await look_up(host)
    for target in others:
        try:
            # A firewall may drop the packets for one address, which must not use up the request.
            async with asyncio.timeout(DIAL_TIMEOUT_S):
                return await connect(target, port)
        except ssl.SSLError:
            raise
        except OSError:
            continue
    return await connect(last, port)


async def ask(where: str, request: Mapping[str, Any], context: ssl.SSLContext | None) -> Any:
    """Return the answer of another machine; ProtocolError says why there is none."""
    host, port = address.parse(where, "machine")
    try:
        async with asyncio.timeout(limits.MACHINE_ASK_S):
            reader, writer = await _connect(host, port, context)
            try:
                writer.write(orjson.dumps(request) + b"\n")
                line = await reader.readline()
            finally:
                writer.close()
    except TimeoutError:
        raise ProtocolError(f"{where}: no answer in time") from None
    except (OSError, ValueError) as error:
        why = getattr(error, "reason", "") if isinstance(error, ssl.SSLError) else ""
        raise ProtocolError(f"{where}: {why or reason(error, host)}") from error
    if not line:
        needs = (
            "" if context is None else ": it accepts only certificates of the cluster (--tls-cert)"
        )
        raise ProtocolError(f"{where}: the connection was closed{needs}")
    # A port refuses a connection of the wrong kind, such as one without TLS, with a Redis error.
    if line.startswith(b"-ERR "):
        why = line.removeprefix(b"-ERR ").strip().decode(errors="replace")
        raise ProtocolError(f"{where}: {schema.short(why)}")
    found = schema.mapping(schema.document(line, where), where)
    if "ok" not in found:
        raise ProtocolError(f"{where}: {schema.short(found.get('error'))}")
    return found["ok"]
