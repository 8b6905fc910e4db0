"""A small blocking RESP client for admin ports and for single commands to client ports.

All tools talk to nodes through `Connection`, and the importer also to a Redis. An error reply
raises `Refused`, and a broken connection `Unreachable`. The errors' texts are for the operator, so
this module also recognizes a port of the wrong kind.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
from typing import Any, Self

import orjson

from eraft import limits
from eraft._impl import frames
from eraft.errors import EraftError
from eraft.net.ports.advertised import format_address, reason
from eraft.shardkv.errors import without_code
from eraft.tools.cluster_client import credentials
from eraft.tools.cluster_client.credentials import Credentials
from eraft.tools.settings import address

CONNECT_S = 2.0
"""The default timeout for connecting."""
ANSWER_S = 15.0
"""The default timeout for a reply."""

PEERS = "other nodes"
"""The users of a peer port, as `WrongPort.of` and `whose_port` name them."""

_IS_ADMIN = "is it an admin port?"
_CUT = "the connection was closed in the middle of a reply"
_ENDED = "the node closed the connection; is it still running?"
_HINTS = {
    "NOAUTH": " Give --user and --password-file. At an admin port, a certificate is enough.",
    "WRONGPASS": " Check --user and --password-file, or ERAFT_USER and ERAFT_PASSWORD_FILE.",
}

_PEER_REFUSAL = b'%c{"error":' % frames.HELLO
"""The frame with which a peer port refuses a connection begins like this, after its header."""

_OTHER_COMMANDS = ": try STATUS, "
"""An admin port, unlike a client port, adds this to the error for an unknown command."""
_UNANSWERED = "the metaserver did not answer in time"
"""The start of a released error that has no code."""
UNREADABLE = "Protocol error"
"""The start of the error for input that a node cannot parse. It then closes the connection."""
EARLIER = "this node runs an earlier eraft, which does not know this command; upgrade it first"

Reply = bytes | int | None | list["Reply"]


class Unreachable(EraftError):
    """No connection, or no complete answer in time."""


class WrongPort(Unreachable):
    """The port is not an admin port, so retries are useless. `of` names the port's users."""

    def __init__(self, text: str, of: str = "something that is not eraft") -> None:
        super().__init__(text)
        self.of = of


class Refused(EraftError):
    """The node has answered with an error. The message is the text of that error."""


class Unsupported(Refused):
    """The node runs a release that lacks the command."""


_WRONG_DATES = {
    9: "its certificate is not valid yet: check the clocks",
    10: "its certificate or an issuer has expired: renew it, and do not restart the node before",
}
"""By OpenSSL's code for a failed verification."""


class Unanswered(Refused):
    """The metaserver has not answered the node, as in an election: the outcome is unknown."""


class Connection:
    """A connection to a node. Every call waits at most `answer_s` for its reply."""

    def __init__(
        self,
        where: str,
        connect_s: float = CONNECT_S,
        answer_s: float = ANSWER_S,
        login: Credentials = credentials.mine,
    ) -> None:
        self.where = where
        self.kept_bytes = 0
        """If not 0, only this many bytes of each string in a reply are kept."""
        self._login = login
        self._socket = self._dial(connect_s)
        self._socket.settimeout(answer_s)
        if login.context is not None:
            self._socket = self._encrypted(self._socket, login.context)
        self._file = self._socket.makefile("rb")
        self._answered = False
        if login.user:
            try:
                self._log_in()
            except EraftError:
                self.close()
                raise

    def _dial(self, connect_s: float) -> socket.socket:
        host, port = address.parse(self.where, "address")
        try:
            return socket.create_connection((host, port), connect_s)
        except (OSError, UnicodeError) as error:
            raise Unreachable(f"{self.where}: {reason(error, host)}") from error

    def _encrypted(self, sock: socket.socket, context: ssl.SSLContext) -> socket.socket:
        host, _ = address.parse(self.where, "address")
        try:
            return context.wrap_socket(sock, server_hostname=host)
        except OSError as error:
            sock.close()
            why = f"TLS failed: {_why(error)} (--tls-ca or ERAFT_TLS_CA turns TLS on)"
            if isinstance(error, ssl.SSLCertVerificationError):
                why = f"its certificate does not match this address or --tls-ca: {_why(error)}"
                why = _WRONG_DATES.get(error.verify_code, why)
            raise Unreachable(f"{self.where}: {why}") from error

    def _log_in(self) -> None:
        self.call("AUTH", self._login.user, self._login.password)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._file.close()
        self._socket.close()

    def detach(self) -> socket.socket:
        """Return the socket, once all replies are read. The caller closes it."""
        self._file.close()
        return self._socket

    def call(self, *command: str | bytes | int) -> Reply:
        """Send one command and return its reply; Refused if the node answers with an error."""
        try:
            self._socket.sendall(encode(*command))
            return self._reply()
        except TimeoutError as error:
            raise Unreachable(f"{self.where}: no answer to {command[0]!s} in time") from error
        except OSError as error:
            raise Unreachable(f"{self.where}: {error.strerror or error}") from error

    def pipeline(self, data: bytes, count: int) -> list[Reply | Refused]:
        """Send encoded commands as one pipeline, and return their replies.

        The replies end at a protocol error, as the node then closes the connection.
        """
        found: list[Reply | Refused] = []
        try:
            with contextlib.suppress(ConnectionError):  # the replies say why the node has ended it
                self._socket.sendall(data)
            for _ in range(count):
                try:
                    found.append(self._reply())
                except Refused as error:
                    found.append(error)
                    if str(error).startswith(UNREADABLE):
                        break
        except OSError as error:
            raise Unreachable(f"{self.where}: {error.strerror or error}") from error
        return found

    def json(self, *command: str | bytes | int) -> Any:
        """Send one command whose reply is JSON and return the parsed reply."""
        try:
            reply = self.call(*command)
        except Refused as error:
            if str(error).startswith("unknown subcommand META"):
                raise Unsupported(str(error)) from error
            if not str(error).startswith("unknown command"):
                raise
            # An admin port lists the commands that it knows. A client port does not.
            if _OTHER_COMMANDS in str(error):
                if str(command[0]) in str(error).partition(_OTHER_COMMANDS)[2]:
                    raise  # only the arguments are wrong
                raise Unsupported(f"{self.where}: {EARLIER}") from error
            raise self._port_of("Redis clients") from error
        try:
            return orjson.loads(reply if isinstance(reply, bytes) else b"")
        except orjson.JSONDecodeError as error:
            raise Unreachable(f"{self.where}: {command[0]!s}: not a JSON reply: {error}") from error

    def _port_of(self, whom: str) -> WrongPort:
        return WrongPort(f"{self.where}: this port is for {whom}; give the admin port", whom)

    def _line(self) -> bytes:
        line = self._file.readline(limits.ADMIN_COMMAND_BYTES)
        if not line:
            if self._answered:
                raise Unreachable(f"{self.where}: {_ENDED}")
            raise Unreachable(
                f"{self.where}: the connection was closed without an answer;"
                f" {'does it accept this certificate?' if self._login.context else _IS_ADMIN}"
            )
        if line[frames.FRAME_HEADER_BYTES :].startswith(_PEER_REFUSAL):
            raise self._port_of(PEERS)
        if not line.endswith(b"\n") and len(line) < limits.ADMIN_COMMAND_BYTES:
            raise Unreachable(f"{self.where}: {_CUT}")
        if not line.endswith(b"\r\n"):
            raise WrongPort(f"{self.where}: this is not an admin port: it replied {line[:40]!r}")
        self._answered = True
        return line[:-2]

    def _reply(self) -> Reply:
        line = self._line()
        kind = line[:1]
        rest = line[1:]
        if kind == b"+":
            return rest
        if kind == b"-":
            text = without_code(rest).decode(errors="replace")
            if text.startswith(_UNANSWERED):
                raise Unanswered(text)
            # The hints name this command's flags, so they do not fit any other login.
            own = self._login is credentials.mine
            raise Refused(text + (_hint(text.partition(" ")[0]) if own else ""))
        if kind not in b":$*" or not rest.lstrip(b"-").isdigit():
            raise WrongPort(f"{self.where}: this is not an admin port: it replied {line[:40]!r}")
        number = int(rest)
        if kind == b":":
            return number
        if number < 0:
            return None
        if kind == b"$" and 0 < self.kept_bytes < number:
            return self._cut_off(number)
        if number > limits.ADMIN_REPLY_BYTES:
            raise Unreachable(f"{self.where}: a reply of {number} bytes or items is too large")
        if kind == b"*":
            return [self._reply() for _ in range(number)]
        body = self._file.read(number + 2)
        if len(body) != number + 2:
            raise Unreachable(f"{self.where}: {_CUT}")
        return body[:-2]

    def _cut_off(self, size_bytes: int) -> bytes:
        """Return the first `kept_bytes` of a string, and discard its rest."""
        kept = self._file.read(self.kept_bytes)
        left_bytes = size_bytes + 2 - len(kept)
        while left_bytes:
            if not (part := self._file.read(min(left_bytes, limits.MIB))):
                raise Unreachable(f"{self.where}: {_CUT}")
            left_bytes -= len(part)
        return kept


def encode(*command: str | bytes | int, more: int = 0) -> bytes:
    """Encode a command in RESP, or its start if the caller appends `more` bulk strings."""
    return b"*%d\r\n%b" % (len(command) + more, b"".join(map(bulk, command)))


def bulk(word: str | bytes | int) -> bytes:
    """Encode one argument of a command."""
    data = word if isinstance(word, bytes) else str(word).encode()
    return b"$%d\r\n%b\r\n" % (len(data), data)


def read_slots(reply: Reply, owners: list[str]) -> list[str]:
    """Update the slot map `owners` from a CLUSTER SLOTS reply; return the nodes that it names."""
    nodes: list[str] = []
    for item in reply if isinstance(reply, list) else []:
        match item:
            case [int(first), int(last), [bytes(), int(), *_], *_]:
                replicas: list[Any] = item[2:]
                found = [format_address(host.decode(), port) for host, port, *_ in replicas]
                owners[first : last + 1] = found[:1] * (last - first + 1)
                nodes += found
    return nodes


def _hint(kind: str) -> str:
    """Return advice for an error code."""
    hint = _HINTS.get(kind, "")
    file = credentials.mine.from_file
    return f"{hint} {file.remark}".rstrip() if hint and file else hint


def _why(error: OSError) -> str:
    return getattr(error, "verify_message", "") or getattr(error, "reason", "") or str(error)


def ask(where: str, *command: str | bytes | int, answer_s: float = ANSWER_S) -> Any:
    """Send one command on a connection of its own and return the parsed JSON reply."""
    with Connection(where, answer_s=answer_s) as connection:
        return connection.json(*command)


def is_unknown_command(error: EraftError) -> bool:
    """Return whether a node lacks a command, or this form of it. That error has no code."""
    return isinstance(error, Unsupported) or str(error).startswith("unknown command")


def whose_port(where: str) -> str:
    """Return the intended users of a port, "" if it does not answer."""
    try:
        ask(where, "STATUS", answer_s=CONNECT_S)
    except WrongPort as error:
        return error.of
    except EraftError:
        return ""
    return "operators"
