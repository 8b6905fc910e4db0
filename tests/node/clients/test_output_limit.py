"""The limit of a client's waiting replies follows the clients' memory, but has a minimum."""

from eraft import limits
from eraft.node.session.reply_queue import ClientMemory, do_nothing


def test_little_memory_for_clients_does_not_lower_the_output_limit() -> None:
    memory = ClientMemory(limits.CLIENT_OUTPUT_BYTES // 2, do_nothing)
    assert memory.output_limit_bytes == limits.CLIENT_OUTPUT_BYTES
