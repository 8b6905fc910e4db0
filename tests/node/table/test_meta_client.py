"""A node's requests to the metaserver."""

from eraft.metaserver.operations import ReadUsers
from tests.sim.opening import opened


def test_the_callback_of_an_abandoned_request_may_make_another_one():
    world = opened()
    meta = world.nodes[1].meta
    answers = []
    is_gone = False

    def ask_again(answer):
        answers.append(answer)
        meta.request(ReadUsers(), lambda _: None)

    meta.request(ReadUsers(), ask_again, lambda: is_gone)
    meta.request(ReadUsers(), answers.append, lambda: is_gone)
    is_gone = True
    meta.tick()
    assert ["error" in it for it in answers] == [True, True]
