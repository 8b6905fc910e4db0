"""Messages and notices reach this node as objects, and others as frames with the same content."""

import pytest

from eraft import databases
from eraft._impl import frames, resp
from eraft.errors import ProtocolError
from eraft.node.peers.channel import Channel
from eraft.node.peers.outbox import Outbox
from eraft.node.tickets.ticket_frames import Notice, Outcome, TicketChannel, command
from eraft.shardkv.tickets import calls
from eraft.shardkv.tickets.messages import Head, Message
from eraft.types import BUCKETS

FRONT, OTHER = 1, 2
HEAD = Head(databases.BUCKET_OF[0], FRONT, 3, 4, 2**40)
POP, OTHER_POP = (calls.encode(b"{db0}", [b"BLPOP", b"{db0}" + it, b"0"]) for it in (b"a", b"b"))
MESSAGE = Message(HEAD, [(5, POP), (6, OTHER_POP), (2**62, POP)], (1, 2), (3,), (4, 5, 6))


class Node:
    def __init__(self, node_id):
        self.outbox, self.got = Outbox(None), []
        self.channel = Channel(node_id, self.outbox)
        self.tickets = TicketChannel(self.channel)
        self.tickets.on_message = self.tickets.on_notice = lambda *it: self.got.append(it)

    def pass_frames(self, to):
        for frame in self.outbox.frames.pop(to.channel.node_id):
            ((kind, body),) = frames.FrameReader(1 << 20).feed(frame)
            to.channel.handlers[kind](self.channel.node_id, body)


def test_replicas_read_the_message_that_a_front_has_made():
    args = command(*MESSAGE)
    assert Message.read(args) == MESSAGE
    assert args[6:] == [POP, OTHER_POP]


def test_a_message_is_the_same_with_and_without_a_frame():
    front, other, args = Node(FRONT), Node(OTHER), command(*MESSAGE)
    for leader in (FRONT, OTHER):
        front.tickets.send(leader, tuple(HEAD), args)
    front.pass_frames(other)
    assert front.got == other.got == [(HEAD, args)]
    assert front.got[0][1] is args


@pytest.mark.parametrize(
    ("notice", "content"),
    [
        (Notice.ANSWER, (2**32, 7, 8)),
        (Notice.REDIRECT, b"3"),
        (Notice.BUSY, b""),
        (Notice.OUTCOMES, [(5, Outcome.FILLED, b"_\r\n"), (6, Outcome.ENDED, b"")]),
    ],
)
def test_a_notice_is_the_same_with_and_without_a_frame(notice, content):
    front, other = Node(FRONT), Node(OTHER)
    for leader in (front, other):
        leader.tickets.notify(notice, tuple(HEAD), content)
    other.pass_frames(front)
    assert front.got == [(it, notice, HEAD, content) for it in (FRONT, OTHER)]


def malformed_messages():
    args = command(*MESSAGE)
    yield from (args[:count] for count in range(1, len(args)))
    yield from ([*args[:at], args[at][:-1], *args[at + 1 :]] for at in range(len(args)))
    for field in ({"bucket": BUCKETS}, {"node": OTHER}, {"start": 0}, {"number": 0}):
        yield command(HEAD._replace(**field), (), (), (), ())


@pytest.mark.parametrize("args", [*malformed_messages()])
def test_a_malformed_message_is_refused(args):
    with pytest.raises(ProtocolError):
        Node(OTHER).channel.handlers[frames.TICKETS](FRONT, resp.encode_command(args))


def test_a_wrong_call_of_this_node_is_not_logged_either():
    args = command(HEAD, [(1, calls.encode(b"{db0}", [b"DEL", b"{db0}a"]))], (), (), ())
    with pytest.raises(ProtocolError):
        Node(FRONT).tickets.send(FRONT, tuple(HEAD), args)


@pytest.mark.parametrize("body", [b"", bytes(34), bytes(35), bytes(35 + 9), b"\5" + bytes(42)])
def test_a_malformed_notice_is_refused(body):
    with pytest.raises(ProtocolError):
        Node(FRONT).channel.handlers[frames.TICKETED](OTHER, body)
