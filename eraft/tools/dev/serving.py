"""The run of `eraft dev`: it carries out a `StartPlan`, and serves until it is stopped.

`Start.run` binds the sockets, loads Redis's files at a first start, and starts the node. The ports
open only when the users and the settings are in force. Then it prints where the node serves.
"""

from __future__ import annotations

import asyncio
import logging
import os
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import orjson

from eraft.metaserver.users import DEFAULT
from eraft.net.server import Server
from eraft.node.commands.persistence import Persistence
from eraft.node.options import NodeOptions
from eraft.storage.directory import is_formatted
from eraft.tools.dev import (
    data_directory,
    dev_node,
    endpoints,
    image,
    process_setup,
    redis_data,
    temporary_data,
)
from eraft.tools.dev.configured_users import ConfiguredAclFile
from eraft.tools.dev.endpoints import Sockets
from eraft.tools.dev.plan import ANY_PORT, StartPlan
from eraft.tools.dev.process_setup import Daemon, say
from eraft.tools.failures import interruptible
from eraft.tools.supervisor.lifecycle import default_password
from eraft.tools.supervisor.local_cluster.cluster_file import HOST
from eraft.tools.supervisor.local_cluster.free_ports import PORTS_BELOW, is_free
from eraft.tools.supervisor.machines import capacity
from eraft.tools.supervisor.machines.up_settings import OFFSETS

logger = logging.getLogger("eraft")

_PARENT_POLL_S: Final = 0.1


@dataclass(slots=True)
class Start:
    """One run of the node."""

    plan: StartPlan
    as_json: bool
    as_redis: bool
    """Whether the command is `eraft redis-server` or `eraft valkey-server`, and not `eraft dev`."""
    parent: int | None
    """The pid of the parent, if the node is to stop when that process ends."""
    daemon: Daemon | None

    def run(self) -> int:
        """Serve until a signal; return the exit status."""
        plan = self.plan
        with ExitStack() as stack, interruptible():
            tcp = stack.enter_context(endpoints.bound_tcp(plan.endpoints))
            if plan.options.data_dir:
                os.makedirs(plan.redis_directory, exist_ok=True)
            log_file = plan.settings.path("logfile")
            process_setup.start_logging(log_file, plan.log_level, plan.options.log_format)
            sockets = Sockets(tcp, stack.enter_context(endpoints.bound_unix(plan.endpoints)))
            options = self._options(sockets, stack)
            self._load_redis_data(options)
            serve = partial(self._serve, sockets, stack, has_data=is_formatted(options.data_dir))
            with interruptible():  # an event loop leaves the signals at their defaults
                return dev_node.run(options, serve)

    def _load_redis_data(self, options: NodeOptions) -> None:
        directory = self.plan.redis_directory
        if not directory:
            return
        kept = data_directory.choose(directory, may_fill=False, other_files=())
        if is_formatted(options.data_dir):
            redis_data.warn_of_newer(directory, self.plan.settings, options.data_dir)
        # A Redis that saves nothing still starts with the data that it has saved before.
        elif not self.plan.options.data_dir and is_formatted(kept):
            temporary_data.copy(kept, options.data_dir)
            say(f"starting from a copy of {kept}, which stays as it is: persistence is off")
        elif source := redis_data.find(directory, self.plan.settings):
            redis_data.load(source, self.plan.settings, options)

    def _options(self, sockets: Sockets, stack: ExitStack) -> NodeOptions:
        options = self.plan.options
        port = self.plan.endpoints.port
        admin = port + OFFSETS["admin"]
        # The admin port has the same distance from the client port as with `eraft up`, if possible.
        is_usual = sockets.tcp and port and admin < PORTS_BELOW and is_free(admin)
        return replace(
            capacity.with_shares(options),
            data_dir=options.data_dir or temporary_data.make(stack, self._home_of_data()),
            advertise_client=options.advertise_client or sockets.address,
            admin=f"{HOST}:{admin}" if is_usual and options.admin == ANY_PORT else options.admin,
            # The caches stay small, because the machine is not dedicated to this node.
            cache_bytes=options.cache_bytes,
        )

    def _home_of_data(self) -> str | None:
        """Return Redis's `dir` as the place for temporary data, if it is plainly meant for data.

        There the data is on the right file system, should CONFIG SET make it permanent.
        """
        directory = self.plan.redis_directory
        if directory and (image.is_inside() or redis_data.has_files(directory, self.plan.settings)):
            return directory
        return None

    def _describe_persistence(self, server: Server) -> None:
        plan = self.plan
        context = server.node.service.context
        is_temporary = not plan.options.data_dir
        context.persistence = Persistence(
            keep_data=partial(self._keep_data, server.options.data_dir) if is_temporary else None,
            acl_file=ConfiguredAclFile(plan.settings) if plan.settings.path("aclfile") else None,
            declares_users=plan.users is not None,
            has_config_file=plan.has_file,
        )
        context.settings.describe_data(is_temporary=is_temporary)

    def _keep_data(self, path: str) -> None:
        kept = temporary_data.keep(path, self.plan.settings.get("dir", "."))
        logger.warning("the data stays in %s: a start with --appendonly yes finds it", kept)

    async def _serve(
        self, sockets: Sockets, stack: ExitStack, server: Server, *, has_data: bool
    ) -> None:
        plan = self.plan
        self._describe_persistence(server)
        if plan.users is not None:
            await dev_node.set_users(server, plan.users)
        if digest := default_password.login_digest():
            await dev_node.protect_default(server, digest)
        if has_data:
            await dev_node.check_sizes(server, plan.settings.live)
        await dev_node.change_settings(server, plan.settings.live | self._shown_log_level())
        # The pid file is written late, so that a start which finds the data directory in use leaves
        # the running node's file alone.
        if path := plan.settings.path("pidfile"):
            stack.enter_context(process_setup.pid_file(path))
        self._open_ports(server, sockets)
        with image.answering_health_checks() if image.is_inside() else nullcontext():
            self._announce(server, sockets)
            await self._outlive_parent()

    def _shown_log_level(self) -> dict[bytes, bytes]:
        """Return the level for CONFIG GET, which does not know `nothing`."""
        level = self.plan.settings.get("loglevel", "nothing")
        return {} if level == "nothing" else {b"loglevel": level.encode()}

    def _open_ports(self, server: Server, sockets: Sockets) -> None:
        listeners = server.listeners
        accepts = server.ports.accepts
        listeners.replace("client", sockets.tcp)
        listeners.replace("unix", sockets.unix)
        for name in ("admin", "http") if self.plan.has_admin else ("http",):
            if name in accepts:
                listeners.resume(name, accepts[name])
        server.admit_clients()
        listeners.resume("unix", accepts["client"])

    def _announce(self, server: Server, sockets: Sockets) -> None:
        plan = self.plan
        address = server.node.address
        path = plan.endpoints.path and os.path.abspath(plan.endpoints.path)
        urls = [
            f"{scheme}://{where}"
            for scheme, where in (
                ("redis", sockets.address),
                ("unix", path),
                ("rediss", address.client_tls),
            )
            if where
        ]
        admin = address.admin if plan.has_admin else ""
        if self.as_json:
            told = {"url": urls[0], "admin": admin, "dir": server.options.data_dir}
            print(orjson.dumps(told).decode(), flush=True)
        else:
            print(self._text(urls, admin), flush=True)
        default = server.node.authenticator.copy.users[DEFAULT]
        is_configured = DEFAULT in (plan.users or {}) or default_password.login_digest()
        if not (is_configured or default.any_password):
            say('`default` still has its stored password; --requirepass "" removes it')
        if plan.is_supervised:
            process_setup.notify_systemd()
        if self.daemon:
            self.daemon.detach()

    def _text(self, urls: list[str], admin: str) -> str:
        path = self.plan.options.data_dir
        hint = 'see --save ""' if self.plan.redis_directory else "see --dir"
        data = f"the data stays in {path}" if path else f"the data is temporary ({hint})"
        stop = f"`kill {os.getpid()}`" if self.daemon else "Ctrl-C"
        lines = [f"eraft serves {' and '.join(urls)}" + (admin and f", admin {admin}")]
        lines.append(f"{stop} stops it; {data}")
        # Scripts and Testcontainers wait for these words of Redis.
        return "\n".join([*lines, "Ready to accept connections"] if self.as_redis else lines)

    async def _outlive_parent(self) -> None:
        """Return once the parent has ended, or never if `parent` is None.

        It polls, because no signal tells of a parent that is killed.
        """
        if self.parent is None:
            await asyncio.Event().wait()
        while os.getppid() == self.parent:
            await asyncio.sleep(_PARENT_POLL_S)
