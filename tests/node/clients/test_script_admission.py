"""The fast path of scripts keeps the rules that the dispatch has for all commands."""

from eraft import limits
from eraft.node.clients.cluster import script_commands
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

UNKNOWN = [b"EVALSHA", b"0" * 40, b"1", b"k"]


def test_a_script_behind_an_unanswered_watch_is_left_to_the_dispatch(
    world: World, client: Conversation
) -> None:
    client.send("WATCH k")
    assert script_commands.find_ready(client.client, UNKNOWN) is None
    world.settle()
    assert script_commands.find_ready(client.client, UNKNOWN) is not None


def test_a_refused_script_counts_as_work_of_the_turn(client: Conversation) -> None:
    budget = client.client.turn.answer_budget
    before_bytes = budget.left_bytes
    client.send(encoded(*UNKNOWN))
    assert before_bytes - budget.left_bytes >= limits.REQUEST_WORK_BYTES
