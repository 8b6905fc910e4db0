"""What scenes and people can do, and that the same link gives the same run."""

import pytest

from eraft import limits
from eraft.errors import ConfigError
from eraft.learn import LESSONS, Click, ShardWorld, World, clicks_of, find, play
from eraft.learn.portable_random import PortableRandom
from eraft.learn.story import Story


def texts(world):
    return [event["text"] for event in world.recording.trace()["events"]]


def test_random_numbers_are_the_same_with_every_version_of_python():
    random = PortableRandom(7)
    assert [random.randrange(20, 40) for _ in range(6)] == [26, 23, 33, 21, 30, 27]
    assert random.getrandbits(32) == 249103485


@pytest.mark.slow
@pytest.mark.parametrize("name", LESSONS)
def test_the_same_link_gives_the_same_run(name):
    clicks = clicks_of("300-stop-2.700-start-2.710-write-1", LESSONS[name].size)
    first, second = (play(LESSONS[name], 3, clicks).recording.trace() for _ in range(2))
    assert first == second


def test_a_click_ends_the_scene_and_changes_nothing_before_it():
    lesson = LESSONS["logs-disagree"]
    scene = play(lesson).recording.trace()["events"]
    clicked = play(lesson, 1, [Click(190, "reconnect", (1,))]).recording.trace()["events"]
    before = [event for event in scene if event["t"] < 190]
    assert clicked[: len(before)] == before
    assert clicked[len(before)]["text"] == "Node 1 is connected again."
    assert not any("x=2" in event["text"] for event in clicked)


def test_a_click_at_the_moment_of_the_scene_comes_after_it():
    clicks = clicks_of("180-reconnect-1", 3)
    assert texts(play(LESSONS["logs-disagree"], 1, clicks))[3:5] == [
        "The network fails: node 1 is cut off. It still runs.",
        "Node 1 is connected again.",
    ]


def test_after_a_click_there_is_time_to_elect_another_leader():
    assert play(LESSONS["log"], 1, clicks_of("400-stop-1", 3)).leader() == 2


def test_nodes_share_a_sentence_if_they_do_the_same_at_once():
    story = Story()
    for node, now_ms in enumerate((0, 6, 12), 1):
        story.tell(now_ms, "[Node|Nodes] {} [wakes|wake] up.", node)
    assert [event.text for event in story.events] == ["Nodes 1 and 2 wake up.", "Node 3 wakes up."]


def test_each_message_of_an_election_has_its_word():
    world = World(2)
    world.time_out(1)
    world.wait(130)
    words = [message["word"] for message in world.recording.trace()["messages"]]
    assert words == ["pre-vote?", "I would", "vote?", "yes", "no-op"]


def test_a_node_that_asks_for_an_election_too_late_is_told_so():
    world = World(2)
    world.time_out(1)
    world.wait(70)
    world.time_out(2)
    world.wait(40)
    assert "Node 1 tells node 2 that it asks too late: term 1 has already begun." in texts(world)


def test_a_message_that_is_held_back_arrives_when_it_may_go_on():
    world = World(3, leader=1)
    world.write(1)
    for letter in world.on_their_way():
        if letter.message.to == 2:
            world.hold(letter.number)
            held = letter
    world.wait(50)
    assert [world.nodes[node].raft.last_index for node in (2, 3)] == [1, 2]
    world.hold(held.number)
    world.wait(10)
    world.hold(held.number)
    world.wait(50)
    world.hold(held.number)
    world.wait(held.takes_ms - 11)
    assert world.nodes[2].raft.last_index == 1
    world.wait(1)
    assert world.nodes[2].raft.last_index == 2


def test_no_message_overtakes_another_one():
    world = World(2, leader=1)
    world.slow(90, 90)
    world.write(1)
    world.slow(10, 10)
    world.write(1)
    assert [letter.way[-1][0] for letter in world.on_their_way()][-2:] == [90, 90]


def test_a_cut_link_loses_what_is_on_its_way():
    world = World(2, leader=1)
    world.write(1)
    world.wait(5)
    world.cut(1, 2)
    assert not world.on_their_way()
    world.wait(100)
    assert world.nodes[2].raft.last_index == 1
    world.join(1, 2)
    world.wait(300)
    assert world.nodes[2].raft.last_index == 2


def test_a_longer_election_timeout_delays_the_election():
    world = World(3, leader=1)
    world.set_timeout(800)
    world.wait(400)
    world.stop(1)
    world.until_leader()
    assert world.now_ms > 800
    with pytest.raises(ConfigError, match="multiple of 20 ms, not 0"):
        world.set_timeout(0)


def test_without_the_pre_vote_a_node_that_was_cut_off_deposes_the_leader():
    world = World(3, leader=1, pre_vote=False)
    world.cut_off(3)
    world.wait(600)
    world.heal()
    world.wait(160)
    assert any(text.startswith("Node 1 sees the higher term") for text in texts(world))


def test_the_fields_of_a_snapshot_have_the_names_of_the_paper():
    messages = play(LESSONS["snapshots"]).recording.trace()["messages"]
    assert [it["fields"] for it in messages if it["name"] == "InstallSnapshot"] == [
        {"term": 1, "leaderId": 1, "lastIncludedIndex": 3, "lastIncludedTerm": 1, "data": "x is 2"}
    ]


def test_a_read_has_the_last_write():
    world = World(3, leader=1)
    world.write(1)
    world.wait(200)
    world.read(3)
    world.wait(200)
    assert texts(world)[-1] == "Now node 3 is sure, and answers the client: x is 1."


def test_a_read_waits_until_the_node_has_the_last_write():
    world = World(3, leader=1)
    world.write(1)
    held = [letter.number for letter in world.on_their_way() if letter.message.to == 3][-1]
    world.hold(held)
    world.wait(70)
    world.read(3)
    world.wait(140)
    assert not any("answers the client: x" in text for text in texts(world))
    world.hold(held)
    world.wait(150)
    assert texts(world)[-1] == "Now node 3 is sure, and answers the client: x is 1."


def test_a_crash_costs_what_is_in_memory():
    world = World(3, leader=1)
    world.write(1)
    world.wait(200)
    assert texts(world)[1].startswith("x=1 is on 2 of 3 nodes, a majority.")
    assert world.nodes[2].x == "1"
    world.stop(2)
    world.start(2)
    assert world.nodes[2].x == ""


def test_a_stopped_node_answers_nobody():
    world = World(3, leader=1)
    world.stop(1)
    world.write(1)
    assert texts(world)[-1] == "Node 1 is stopped, so nobody answers the client."


def test_a_stopped_node_that_is_cut_off_does_not_run():
    world = World(3, leader=1)
    world.cut_off(2)
    world.stop(1)
    world.cut_off(1)
    assert texts(world)[0] == "The network fails: node 2 is cut off. It still runs."
    assert texts(world)[-1] == "The network fails: node 1 is cut off. It is stopped."


def test_a_former_leader_answers_a_write_that_the_next_one_commits():
    world = World(3, leader=1)
    world.write(1)
    world.wait(40)
    world.cut_off(1)
    world.until_leader(other_than=1)
    assert world.requests[0].outcome == "waits"
    world.heal()
    world.wait(300)
    assert world.requests[0].answer == "OK"
    assert "Node 1 can now answer the client that has waited: x=1 is written." in texts(world)


def test_a_node_starts_again_from_its_snapshot():
    world = World(3, leader=1)
    world.change_voters(1, 2)
    world.write(1)
    world.wait(200)
    world.compact(2)
    world.stop(2)
    world.start(2)
    assert (world.nodes[2].x, world.voters(2)) == ("1", {1, 2})


def test_a_snapshot_that_gets_lost_is_sent_again():
    world = World(3, leader=1)
    world.cut_off(3)
    world.change_voters(1, 2)
    world.write(1)
    world.wait(100)
    world.compact(1)
    world.heal()
    while "gets the snapshot" not in texts(world)[-1]:
        world.wait(1)
    world.cut(1, 3)
    world.heal()
    world.wait(500)
    assert (world.nodes[3].x, world.voters(3)) == ("1", {1, 2})


def test_a_snapshot_hides_what_became_of_a_write():
    world = World(3, leader=1)
    world.cut_off(1)
    world.write(1)
    new = world.until_leader(other_than=1)
    world.wait(100)
    world.compact(new)
    world.heal()
    world.wait(300)
    assert world.requests[0].outcome == "unknown"


def test_one_change_of_the_voters_waits_for_the_other():
    world = World(4, leader=1, learners=1)
    world.change_voters(2, 3, 4)
    world.change_voters(1, 2)
    assert texts(world)[-1].endswith("Node 1 refuses: an earlier change may still be under way.")
    assert world.until_leader(other_than=1) in (2, 3, 4)
    assert "Node 1 is no voter any more, so it stops leading." in texts(world)


def test_two_groups_keep_their_logs_and_voters():
    with pytest.raises(ConfigError, match="nobody can do"):
        clicks_of("5-compact-1", 3, 2)
    world = ShardWorld()
    for call in (world.compact, world.change_voters):
        with pytest.raises(ConfigError, match="only a lesson with one group"):
            call(1)


@pytest.mark.slow
@pytest.mark.parametrize(
    "link",
    [
        "stop-1",
        "5-stop",
        "5-stop-4",
        "5-stop-0",
        "5-cut-1-1",
        "5-cut-1",
        "5-heal-1",
        "5-move-1",
        "5-delay-0",
        "5-timeout-20",
        "5-timeout-210",
        "-5-stop-1",
        "٣-stop-1",
    ],
)
def test_a_link_with_something_else_is_refused(link):
    with pytest.raises(ConfigError, match="nobody can do"):
        clicks_of(link, 3)


def test_a_run_has_limits():
    with pytest.raises(ConfigError, match="100 clicks"):
        clicks_of(".".join(["5-stop-1"] * (limits.LEARN_CLICKS + 1)), 3)
    with pytest.raises(ConfigError, match="8 nodes"):
        World(limits.LEARN_NODES + 1)
    late = play(LESSONS["log"], 1, clicks_of("999999-stop-1", 3))
    assert late.now_ms == limits.LEARN_MS


def test_an_unknown_lesson_names_close_ones():
    with pytest.raises(ConfigError, match=r"did you mean split-brain"):
        find("splitbrain")
