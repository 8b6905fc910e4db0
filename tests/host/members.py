"""Members that start from a list of peers, in the process of a test."""

from eraft.host import Host
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import SEGMENT_SIZE_BYTES

GID = 1


class Total:
    """A state machine that adds numbers up."""

    def __init__(self, gid, rows):
        pass

    def apply(self, rows, index, term, payload, replies):
        rows.put(b"total", b"%d" % (self.value(rows) + int(payload)))
        if replies is not None:
            replies.append(self.value(rows))

    def value(self, rows):
        return int(rows.get(b"total") or 0)


def free_peers(count):
    base = choose_base_port(count, 1)
    return {n: f"127.0.0.1:{base + n - 1}" for n in range(1, count + 1)}


def member(path, node_id, peers, state_machine=Total, **more):
    more["segment_size_bytes"] = SEGMENT_SIZE_BYTES
    return Host.member(state_machine, node_id, peers, path / f"n{node_id}", **more)
