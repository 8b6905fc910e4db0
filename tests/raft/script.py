"""Runs scenarios: scripts of commands for a group, with the output under each command.

A line `> command` is followed by its output, if there is any, and then by an empty line. `#` begins
a comment. Nothing depends on chance or time: messages are delivered by `settle`, and a disk is
immediate unless it is stalled.

`python -m tests.raft.script` updates the output of every scenario. Whatever that is, the rules in
`tests.raft.rules` have to hold.
"""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Any

from eraft._impl import entry_log as entries
from eraft.errors import NotApplied, ProtocolError
from eraft.raft import Config, RaftReplica, Ready, Role
from eraft.raft.confchange import LEAVE_JOINT, ConfChange, Transition, describe
from eraft.types import ConfState, EntryKind, HardState, Message, MessageKind
from tests.raft.changes import changes
from tests.raft.replica_disk import Disk
from tests.raft.rules import Rules

DIRECTORY = Path(__file__).parent / "scenarios"
GID = 7
HOW = {
    "auto": Transition.AUTO,
    "joint": Transition.JOINT_AUTO,
    "explicit": Transition.JOINT_EXPLICIT,
}


class NoChance(Random):
    """Not random: replica n waits n - 1 ticks longer than the shortest election timeout."""

    def __init__(self, replica_id: int) -> None:
        super().__init__(0)
        self.replica_id = replica_id
        self.drawn = 0

    def randrange(self, start: int, stop: int | None = None, step: int = 1) -> int:
        return start + self.replica_id - 1

    def getrandbits(self, k: int) -> int:
        self.drawn += 1
        return self.replica_id * 100 + self.drawn


class Replica:
    """A replica and its disk."""

    def __init__(self, replica_id: int, conf: ConfState, terms: tuple[int, ...] = ()) -> None:
        self.random = NoChance(replica_id)
        self.replica_id = replica_id
        self.disk = Disk(HardState(terms[-1] if terms else 0), conf=conf)
        for index, term in enumerate(terms, 1):
            self.disk.log.append((term, EntryKind.COMMANDS, b"old-%d" % index))
        self.stalled: list[Ready] | None = None
        self.raft: RaftReplica | None = None
        self.start()

    def start(self) -> None:
        disk = self.disk
        config = Config(
            gid=GID,
            replica_id=self.replica_id,
            conf=disk.conf,
            random=self.random,
            election_ticks=10,
            heartbeat_ticks=3,
        )
        self.raft = RaftReplica(config, disk.hard_state, disk.load(disk.base), disk.applied)
        self.stalled = None


class Scenario:
    """The state of one script. Each method without a leading underscore is a command."""

    def __init__(self) -> None:
        self._replicas: dict[int, Replica] = {}
        self._messages: list[Message] = []
        self._cut: set[int] = set()
        self._rules = Rules(self._replicas.values)
        self._said: list[str] = []

    def _run(self, command: str) -> list[str]:
        self._said = []
        name, *words = command.split()
        try:
            getattr(self, name)(*words)
        except NotApplied as error:
            self._say(f"{type(error).__name__}: {error}")
        return self._said

    def _say(self, text: str) -> None:
        self._said.append(text)

    def _raft(self, replica_id: str) -> RaftReplica:
        raft = self._replicas[int(replica_id)].raft
        assert raft is not None, f"replica {replica_id} is down"
        return raft

    # Commands

    def group(self, *ids: str) -> None:
        """`group 1 2 3 learners 4`: create these replicas, with empty logs."""
        halves = " ".join(ids).partition("learners")
        voters, learners = (tuple(map(int, half.split())) for half in halves[::2])
        conf = ConfState(voters, learners)
        for replica_id in conf.members:
            self._replicas[replica_id] = Replica(replica_id, conf)
        self._introduce()

    def log(self, replica_id: str, *terms: str) -> None:
        """`log 2 1 1 3`: create replica 2 again, with entries of terms 1, 1 and 3 in its log."""
        conf = self._replicas[int(replica_id)].disk.conf
        self._replicas[int(replica_id)] = Replica(int(replica_id), conf, tuple(map(int, terms)))
        self._introduce()

    def new(self, *ids: str) -> None:
        """Create replicas without a configuration."""
        for replica_id in map(int, ids):
            self._replicas[replica_id] = Replica(replica_id, ConfState())
        self._introduce()

    def _introduce(self) -> None:
        for replica in self._replicas.values():
            if replica.raft is not None:
                replica.raft.listen_to(self._replicas)

    def tick(self, replica_id: str, count: str = "1") -> None:
        """Let time pass for one replica."""
        for _ in range(int(count)):
            self._raft(replica_id).tick()
        self._drain()

    def campaign(self, replica_id: str) -> None:
        self._raft(replica_id).campaign()
        self._drain()

    def elect(self, replica_id: str) -> None:
        """Let a replica win an election; the messages for that are not printed."""
        self.campaign(replica_id)
        self.settle()
        raft = self._raft(replica_id)
        assert raft.role is Role.LEADER, self._said
        self._said = [f"{replica_id} leads term {raft.term}"]

    def propose(self, replica_id: str, payload: str) -> None:
        self._raft(replica_id).propose(payload.encode())
        self._drain()

    def read(self, replica_id: str) -> None:
        read_id = self._raft(replica_id).read_index()
        self._rules.asks(self._replicas[int(replica_id)], read_id)
        self._say(f"{replica_id} asks with read id {read_id}")
        self._drain()

    def change(self, replica_id: str, how: str, *what: str) -> None:
        """`change 1 auto v4 r2`: add 4, remove 2; or `leave` to leave the joint configuration."""
        wanted = LEAVE_JOINT if how == "leave" else ConfChange(changes(" ".join(what)), HOW[how])
        self._raft(replica_id).propose_conf_change(wanted)
        self._drain()

    def transfer(self, replica_id: str, to: str) -> None:
        self._raft(replica_id).transfer_leadership(int(to))
        self._drain()

    def unreachable(self, replica_id: str, peer: str) -> None:
        """Tell a replica that messages to a peer may be lost."""
        self._raft(replica_id).on_unreachable(int(peer))
        self._drain()

    def failed(self, replica_id: str, peer: str) -> None:
        """Tell the leader that its host has given up sending a snapshot."""
        self._raft(replica_id).on_snapshot_failed(int(peer))
        self._drain()

    def compact(self, replica_id: str, index: str) -> None:
        """Delete the entries up to `index` from memory and disk."""
        self._raft(replica_id).compact(int(index))
        self._replicas[int(replica_id)].disk.compact(int(index))

    def cut(self, *ids: str) -> None:
        """Cut these replicas off from all others."""
        self._cut |= set(map(int, ids))

    def heal(self) -> None:
        self._cut = set()

    def stall(self, replica_id: str) -> None:
        """Let the disk finish no write until `resume`."""
        self._replicas[int(replica_id)].stalled = []

    def resume(self, replica_id: str) -> None:
        replica = self._replicas[int(replica_id)]
        waiting, replica.stalled = replica.stalled or [], None
        for ready in waiting:
            self._written(replica, ready)
        self._drain()

    def crash(self, replica_id: str) -> None:
        """Stop a replica; everything that is not on its disk is lost."""
        self._replicas[int(replica_id)].raft = None

    def restart(self, replica_id: str) -> None:
        self._replicas[int(replica_id)].start()
        self._introduce()
        self._drain()

    def hear(self, kind: str, sender: str, to: str, *fields: str) -> None:
        """`hear APPEND 3 1 term=9`: deliver a message that no replica has sent, from 3 to 1."""
        numbers = {name: int(value) for name, _, value in (f.partition("=") for f in fields)}
        message = Message(MessageKind[kind], GID, int(sender), int(to), numbers.pop("term"))
        for name, value in numbers.items():
            setattr(message, name, value)
        self._deliver(message)
        self._drain()

    def settle(self) -> None:
        """Deliver messages, and those that follow from them, until there are none."""
        for _ in range(100):
            if not self._messages:
                return
            self.round()
        raise AssertionError("does not settle")

    def round(self, count: str = "1") -> None:
        """Deliver the messages in flight, but not yet those that follow from them."""
        for _ in range(int(count)):
            messages, self._messages = self._messages, []
            for message in messages:
                self._deliver(message)
            self._drain()

    def lose(self) -> None:
        """Lose the messages in flight."""
        self._say(f"{len(self._messages)} messages are lost")
        self._messages = []

    def status(self) -> None:
        for replica_id, replica in sorted(self._replicas.items()):
            raft = replica.raft
            if raft is None:
                self._say(f"{replica_id} is down")
                continue
            self._say(
                f"{replica_id} {raft.role.value} term {raft.term} leader {raft.leader_id}"
                f" commit {raft.commit} applied {raft.applied} last {raft.last_index}"
                f" | {describe(raft.conf)}"
            )

    def entries(self, replica_id: str) -> None:
        """Print the log in memory."""
        log = self._raft(replica_id).log
        if log.base_index:
            self._say(f"behind {log.base_index} of term {log.base_term}")
        for index in range(log.first_index, log.last_index + 1):
            kind = EntryKind(log.kind(index)).name
            text = log.payload(index).decode() if kind == "COMMANDS" else ""
            self._say(f"{index} term {log.term(index)} {kind} {text}".rstrip())

    # What follows

    def _deliver(self, message: Message) -> None:
        receiver = self._replicas.get(message.to)
        if self._cut & {message.sender, message.to} or receiver is None or receiver.raft is None:
            return
        self._rules.hears(message)
        try:
            receiver.raft.step(message)
        except ProtocolError as error:
            self._say(f"refused: {error}")

    def _send(self, message: Message) -> None:
        self._rules.sends(self._replicas[message.sender], message)
        self._say(describe_message(message))
        self._messages.append(message)

    def _drain(self) -> None:
        busy = True
        while busy:
            busy = False
            for _, replica in sorted(self._replicas.items()):
                while replica.raft is not None and replica.raft.has_ready():
                    busy = True
                    self._handle(replica, replica.raft, replica.raft.ready())

    def _handle(self, replica: Replica, raft: RaftReplica, ready: Ready) -> None:
        name = replica.replica_id
        for change in ready.role_changes:
            self._rules.role_changed(replica, change)
            self._say(f"{name} is {change.role.value} of term {change.term}: {change.why}")
        for refusal in ready.refusals:
            about = f"entry {refusal.index} of " if refusal.index else ""
            self._say(
                f"{name} refuses {refusal.peer}: {refusal.why.value} ({about}term {refusal.term})"
            )
        for message in ready.messages:
            self._send(message)
        if replica.stalled is not None:
            replica.stalled.append(ready)
        else:
            self._written(replica, ready)
        if ready.apply is not None:
            self._apply(replica, raft, *ready.apply)
        for read_id, index in ready.reads:
            self._rules.may_read(replica, raft, read_id, index)
            self._say(f"{name} may serve read id {read_id} from {index} on")
        for read_id in ready.lost_reads:
            self._say(f"{name} has lost read id {read_id}")
        for fetch in ready.fetches:
            self._fetch(replica, raft, fetch.replica_id, fetch.first_index)
        for peer in ready.snapshots:
            self._say(f"{name} makes a snapshot for {peer}")
            raft.offer_snapshot(peer, raft.applied, raft.log.term(raft.applied))
        if ready.offer is not None:
            offer = ready.offer
            conf = self._raft(str(offer.sender)).conf
            done = raft.restore(offer.index, offer.log_term, conf)
            self._say(f"{name} {'installs' if done else 'does not need'} snapshot {offer.index}")

    def _written(self, replica: Replica, ready: Ready) -> None:
        replica.disk.write(ready)
        for message in ready.persisted_messages:
            self._send(message)
        if ready.token and replica.raft is not None:
            replica.raft.on_persisted(ready.token)

    def _apply(self, replica: Replica, raft: RaftReplica, first: int, last: int) -> None:
        self._say(f"{replica.replica_id} applies {first}..{last}")
        log = raft.log
        for index in range(first, last + 1):
            entry = log.term(index), log.kind(index), log.payload(index)
            self._rules.applies(replica, index, entry)
            if entry[1] == EntryKind.CONF_CHANGE:
                conf = raft.apply_conf_change(index, entry[2])
                self._say(f"{replica.replica_id} has {describe(conf)}")
        raft.on_applied(last)
        replica.disk.applied, replica.disk.conf = last, raft.conf

    def _fetch(self, replica: Replica, raft: RaftReplica, peer: int, first: int) -> None:
        disk = replica.disk
        if first <= disk.base:
            raft.on_fetch_failed(peer, compacted=True)
            return
        raft.on_fetched(peer, first, disk.term(first - 1), disk.read(first, 1 << 20))


def describe_message(m: Message) -> str:
    kind = MessageKind(m.kind)
    text = f"{m.sender} -> {m.to} {kind.name} term {m.term}"
    fields: dict[str, Any] = {
        "index": m.index,
        "log_term": m.log_term,
        "commit": m.commit,
        "context": m.context,
        "hint": m.hint,
    }
    text += "".join(f" {name} {value}" for name, value in fields.items() if value)
    if kind is MessageKind.APPEND:
        text += f" entries {entries.check_entries(m.entries)}"
    return text + (" reject" if m.reject else "")


def written(text: str) -> str:
    """Return the script with the output that its commands have now."""
    scenario = Scenario()
    parts: list[str] = []
    for line in text.splitlines():
        if line.startswith("#"):
            if parts and parts[-1] and not parts[-1].startswith("#"):
                parts.append("")
            parts.append(line)
        elif line.startswith("> "):
            output = scenario._run(line[2:])
            parts += [line, *output, ""] if output else [line]
    return "\n".join(parts).rstrip("\n") + "\n"


if __name__ == "__main__":
    for path in sorted(DIRECTORY.glob("*.txt")):
        path.write_text(written(path.read_text()))
