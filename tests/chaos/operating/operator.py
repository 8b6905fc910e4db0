"""An operator who takes random steps, each as the manual words it."""

from __future__ import annotations

import re
import shutil
import signal
from collections.abc import Callable
from random import Random

from redis import Redis

from eraft.metaserver.replica_placement import REPLICAS
from eraft.types import METASERVER_GID
from tests.chaos.operating.application import Application
from tests.chaos.operating.site import Machine, Site
from tests.chaos.operating.told import Told, Voters

ZONES = ("east", "west", "far")
MAX_MACHINES = 5
REFUSALS = re.compile(
    "would lose its quorum|has the (only|last) replica|do not know version|archiver"
)
"""The reasons for which a command may fail."""
LIBRARY = "#!lua name=steps\nredis.register_function('step', function() return {} end)"


class Refused(Exception):
    """A command has ended with status 1, for a good reason."""


class Operator:
    """Each step returns what it has done, or None if it does not fit the present state."""

    def __init__(self, site: Site, application: Application, rng: Random, is_old: bool) -> None:
        self.is_upgraded = not is_old
        self.voters: Voters = {}
        """As they were after the last step."""
        self.told = Told({})
        self._site = site
        self._application = application
        self._rng = rng
        self._has_zones = rng.random() < 0.5
        self._changes = 0

    def deploy(self) -> None:
        site, is_old = self._site, not self.is_upgraded
        for zone in (*ZONES, *ZONES[: self._rng.randint(0, 1)]):
            site.add(zone * self._has_zones, self._nodes(), is_old=is_old)
        self._start(*site.machines.values())
        self._application.served(lambda it: it.set("open", 1))
        site.archiver.is_old = is_old
        site.start_archiver()
        self.voters = site.voters()
        self.told = Told(self.voters)

    def draw(self) -> Callable[[], str | None]:
        weights = {
            self.add: 3,
            self.drain: 4,
            self.remove: 2,
            self.replace: 2,
            self.balance: 3,
            self.upgrade: 12,
            self.move_to_zone: 1,
            self.prefer_zones: 1,
            self.switch_off: 3,
            self.switch_on: 4,
        }
        return self._rng.choices([*weights], [*weights.values()])[0]

    # Steps

    def add(self) -> str | None:
        site = self._site
        if len(site.machines) >= MAX_MACHINES or not site.unused_names:
            return None
        machine = site.add(self._rng.choice(ZONES) * self._has_zones, self._nodes(), is_old=False)
        self._start(machine)
        return f"add {machine.name}" + (f", {self.balance()}" if self._coin() else "")

    def drain(self) -> str:
        machine = self._any(self._site.machines.values())
        self._run("machine", "drain", machine.name)
        if self.is_upgraded:
            self.told.drained.add(machine.name)
        if machine.process is None or len(self._site.running) == 1 or self._coin():
            return f"drain {machine.name}"
        machine.end(signal.SIGTERM)
        return f"drain {machine.name}, and stop it"

    def remove(self) -> str | None:
        # A removed node of the last release announces itself as the master.
        machine = self._any(it for it in self._site.machines.values() if not it.is_old)
        if machine is None:
            return None
        self._run("machine", "remove", machine.name)
        self._site.removed.append(self._site.machines.pop(machine.name))
        self.told.drained.discard(machine.name)
        return f"remove {machine.name}"

    def replace(self) -> str | None:
        machine = self._any(filter(self._can_spare, self._site.machines.values()))
        if machine is None:
            return None
        self._site.cut_power(machine)
        shutil.rmtree(self._site.directory / machine.name)
        self._site.start(machine)
        self._site.wait_for_replacement(machine)
        self._run("machine", "replace", machine.name)
        return f"replace the disk of {machine.name}"

    def balance(self) -> str:
        running = self._site.running
        self._run("machine", "balance", "--wait-for", sum(it.nodes for it in running))
        assert not self.told.drained & {it.name for it in running}, "balance has ended no drain"
        for gid, machines in self._site.voters().items():
            is_short = len(machines) < min(REPLICAS, len(running))
            assert gid == METASERVER_GID or not is_short, f"balance leaves {gid} on {machines}"
        return "balance"

    def upgrade(self) -> str | None:
        """Restart one more process with this eraft. Some operators forget the archiver."""
        site = self._site
        if self.is_upgraded:
            return None
        if machine := self._any(it for it in site.machines.values() if it.is_old):
            machine.end(signal.SIGTERM)
            machine.is_old = False
            self._start(machine)
            return f"upgrade {machine.name}"
        if site.archiver.is_old and self._coin():
            site.archiver.end(signal.SIGTERM)
            site.archiver.is_old = False
            site.start_archiver()
            return "upgrade the archiver"
        self._run("upgrade", "finish")
        self.is_upgraded = True
        return "finish the upgrade"

    def move_to_zone(self) -> str:
        machine = self._any(self._site.running)
        machine.end(signal.SIGTERM)
        machine.zone = self._rng.choice(ZONES)
        self._start(machine)
        return f"restart {machine.name} in zone {machine.zone}, {self.balance()}"

    def prefer_zones(self) -> str:
        separator = self._rng.choice(" /") if self.is_upgraded else " "
        zones = separator.join(self._rng.sample(ZONES, self._rng.randint(0, 2)))
        self._application.served(lambda it: it.config_set("leader-zones", zones))
        return f"set leader-zones to {zones!r}"

    def switch_off(self) -> str | None:
        machine = self._any(filter(self._can_spare, self._site.running))
        if machine is None:
            return None
        if self._coin():
            self._site.cut_power(machine)
            return f"{machine.name} loses its power"
        machine.end(signal.SIGKILL)
        return f"{machine.name} crashes"

    def switch_on(self) -> str | None:
        machine = self._any(it for it in self._site.machines.values() if it.process is None)
        if machine is None:
            return None
        self._start(machine)
        return f"start {machine.name}"

    # Between the steps

    def change_accounts(self, client: Redis) -> None:
        """Change what an archive has besides keys. A repetition does no harm."""
        self._changes += 1
        number = self._changes
        client.execute_command("ACL SETUSER", f"user{number}", "on", f">secret{number}", "+get")
        client.acl_deluser(*(f"user{it}" for it in range(max(number - 2, 1))))
        client.function_load(LIBRARY.format(number), replace=True)
        client.config_set("sentinel-names", f"name{number}")
        if self.is_upgraded:
            client.config_set("max-returns", 10 + number)

    def stop_removed(self) -> None:
        """Stop the machines that were removed, but not always at once."""
        if self._coin():
            while self._site.removed:
                self._site.removed.pop().end(signal.SIGTERM)

    def _run(self, *words: object) -> None:
        result = self._site.command(*words)
        output = result.stdout
        if result.returncode == 1 and (refusal := REFUSALS.search(output.splitlines()[-1])):
            raise Refused(f"{' '.join(map(str, words))} is refused: {refusal[0]}")
        assert result.returncode == 0, f"{words} has ended with {result.returncode}:\n{output}"
        self.told.read(output)

    def _start(self, *machines: Machine) -> None:
        for machine in machines:
            self._site.start(machine)
            for address in machine.clients:
                self._application.follow(address)
        for machine in machines:
            self._site.wait_serving(machine)

    def _can_spare(self, machine: Machine) -> bool:
        """Return whether all groups have a majority without a machine."""
        others = {it.name for it in self._site.running} - {machine.name}
        return all(2 * len(others & {*it}) > len(it) for it in self.voters.values())

    def _any(self, machines) -> Machine | None:
        found = [*machines]
        return self._rng.choice(found) if found else None

    def _nodes(self) -> int:
        return self._rng.choice((1, 1, 2))

    def _coin(self) -> bool:
        return self._rng.random() < 0.5
