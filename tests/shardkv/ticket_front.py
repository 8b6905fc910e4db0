"""A group with a front that sends it the messages of tickets."""

from eraft import databases
from eraft._impl import hashing, reply_codec, resp
from eraft.node.tickets import ticket_frames
from eraft.shardkv import batches
from eraft.shardkv.tickets import calls, messages, takes
from eraft.shardkv.tickets.messages import Head
from eraft.shardkv.tickets.records import State
from eraft.types import PROTOCOL
from tests.shardkv.group import Group

TAG = databases.TAGS[0]
BUCKET = hashing.bucket_of(TAG)


def words(text):
    """Return a command; `$` stands for the tag of the keys."""
    return text.encode().replace(b"$", TAG).split()


class Front(Group):
    """A group, and a node that sends it messages."""

    def __init__(self, protocol=PROTOCOL):
        super().__init__()
        self.configure(protocol=protocol)
        self.head, self.serial = Head(BUCKET, 7, 1, 0, 0), 0

    def message(self, *commands, done=(), back=(), leave=()):
        self.head = self.head._replace(number=self.head.number + 1)
        new = [
            (self.serial + at, calls.encode(TAG, words(it))) for at, it in enumerate(commands, 1)
        ]
        self.serial += len(new)
        return ticket_frames.command(self.head, new, done, back, leave)

    def send(self, *commands, **lists):
        return self.entry(self.message(*commands, **lists))[0]

    def take(self, write, start=1):
        """Log the pop of a script, in a batch of this start."""
        self.serial += 1
        taken = takes.command(takes.Owner(BUCKET, 7, start, self.serial), words(write))
        batch_id = batches.ID.pack(7, start, self.index)
        self.entry([batches.BATCH, TAG, batch_id, b"*0\r\n", resp.encode_command(taken)])

    def run(self, *commands):
        return [self.execute(*words(it)) for it in commands]

    def evict(self, *, of_all):
        self.entry(messages.eviction(self.head, messages.Extent(of_all)))

    @property
    def tickets(self):
        return self.state_machine.tickets.of_fronts.get((BUCKET, 7), {})

    def replies(self):
        index = self.state_machine.tickets.index
        filled = (it for it in self.tickets.values() if it.state is State.FILLED)
        return {it.serial: reply_codec.decode(index.reply(it)) for it in filled}
