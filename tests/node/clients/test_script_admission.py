"""The fast path of scripts keeps the rules that the dispatch has for all commands."""

from eraft import limits
from tests.node.clients.shortcut_probe import takes_shortcut
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

UNKNOWN = [b"EVALSHA", b"0" * 40, b"1", b"k"]


def test_a_script_behind_an_unanswered_watch_is_left_to_the_dispatch(
    world: World, client: Conversation
) -> None:
    client.send("WATCH k")
    assert not takes_shortcut(client, UNKNOWN)
    world.settle()
    assert takes_shortcut(client, UNKNOWN)


def test_a_refused_script_counts_as_work_of_the_turn(client: Conversation) -> None:
    budget = client.client.turn.answer_budget
    before_bytes = budget.left_bytes
    client.send(encoded(*UNKNOWN))
    assert before_bytes - budget.left_bytes >= limits.REQUEST_WORK_BYTES
