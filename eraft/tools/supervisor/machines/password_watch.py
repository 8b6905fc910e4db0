"""The task of a supervisor that sets the configured password whenever `default` needs none."""

from __future__ import annotations

import asyncio
import logging
from typing import NoReturn

from eraft.errors import EraftError
from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.lifecycle import default_password

FIRST_POLL_S = 0.1
"""The pause between two polls until the first one succeeds. The cluster may be unprotected then."""
POLL_S = 1.0

logger = logging.getLogger("eraft.machine")


class PasswordWatch:
    """Polls a local node, and asks the metaserver only if that node's users have changed."""

    def __init__(self, where: str, digest: str) -> None:
        self._where = where
        self._digest = digest
        self._checked: int | None = None
        """The revision of the users at the last check that has succeeded."""
        self._problem = ""

    async def run(self) -> NoReturn:
        """Poll until the task is cancelled."""
        while True:
            await asyncio.sleep(await asyncio.to_thread(self.poll))

    def poll(self) -> float:
        """Set the password if it is needed; return the seconds until the next poll."""
        try:
            revision = admin.ask(self._where, "STATUS")["users_revision"]
        except admin.Unreachable:
            return FIRST_POLL_S if self._checked is None else POLL_S
        except EraftError:
            return POLL_S  # The supervisor already logs why its nodes refuse it.
        if revision != self._checked:
            self._check(revision)
        return POLL_S

    def _check(self, revision: int) -> None:
        try:
            if default_password.apply(self._where, self._digest):
                logger.info("the user `default` had no password: it now has that of password_file")
        except EraftError as error:
            if str(error) != self._problem:
                logger.warning("cannot check yet that the user `default` has a password: %s", error)
            self._problem = str(error)
        else:
            self._checked = revision
            self._problem = ""
