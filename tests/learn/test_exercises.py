"""Each lesson's exercise, done as written in a real browser, shows what its answer says."""

import re

import pytest

from eraft.learn import LESSONS
from tests.cli.local import wait_until
from tests.learn.reader import Reader, click, fields, press, visit

pytestmark = pytest.mark.slow


EXERCISES = {}


def exercise(words):
    """Add the steps for the lesson of the function's name. Its exercise has these words."""

    def add(steps):
        EXERCISES[steps.__name__.replace("_", "-")] = words, steps

    return add


def term_of(node):
    return int(re.search(r"term (\d+)", node)[1])


@exercise("Stop node 3 and write to node 1. Then stop node 2 as well and write again.")
def first_write(reader):
    reader.do("Stop: node 3", "Write: node 1", "Stop: node 2", "Write: node 1")
    assert reader.answers[-2:] in (["OK", "waits"], ["OK", "no leader"])


@exercise("Write to node 3. Then stop node 1. When another node leads, write to that node.")
def why_leader(reader):
    reader.do("Write: node 3", "Stop: node 1")
    reader.do(f"Write: node {reader.leader()}")
    assert reader.answers == ["ask node 1", "OK"]


@exercise("Stop node 3, write to node 1 three times, and start node 3.")
def log(reader):
    reader.do("Stop: node 3", *["Write: node 1"] * 3, "Start: node 3")
    assert reader.values == ["x is 3"] * 3


@exercise("x=2 is waiting for a third node. Start node 4")
def majority(reader):
    assert reader.answers == ["OK", "waits"]
    reader.do("Start: node 4")
    assert reader.answers == ["OK", "OK"]


@exercise("Write to node 1 on the small side, and then to the leader of the large side.")
def split_brain(reader):
    reader.do("Write: node 1")
    reader.do(f"Write: node {reader.leader(other_than=1)}")
    assert reader.answers == ["waits", "waits", "OK"]


@exercise("Node 4 has just voted. Stop it, and start it again.")
def one_leader(reader):
    before = reader.nodes[4]
    reader.do("Stop: node 4", "Start: node 4")
    assert "term 1, voted for" in before
    assert reader.nodes[4] == before


@exercise("Node 1 is stopped. Cut it off, and then start it.")
def new_leader(reader):
    reader.do("Cut off: node 1", "Start: node 1")
    assert "candidate" in reader.nodes[1]
    assert term_of(reader.nodes[1]) > term_of(reader.nodes[2]) + 1


@exercise("All three nodes are candidates. Stop node 3.")
def split_vote(reader):
    assert all("candidate" in node for node in reader.nodes.values())
    reader.do("Stop: node 3")
    assert term_of(reader.nodes[reader.leader()]) > 1


@exercise("Press “Other random times”, and then Play.")
def random_waits(reader):
    reader.do("Play")
    first = reader.leader(other_than=1)
    reader.start_over("Other random times")
    reader.do("Play")
    assert reader.leader(other_than=1) not in (0, first)


@exercise("delay to 200 ms, and stop node 1. Watch a few elections. Then set the election timeout")
def timeout(reader):
    reader.choose("Message delay", 200)
    reader.do("Stop: node 1")
    assert term_of(reader.nodes[2]) > 3
    assert "becomes the leader" not in reader.story
    reader.choose("Election timeout", 800)
    assert reader.leader()


@exercise("Nodes 1 and 2 both lead. Connect node 1.")
def old_leader(reader):
    assert ["leader" in node for node in reader.nodes.values()] == [True, True, False]
    reader.do("Connect: node 1")
    assert "Node 1 sees the higher term 2, so it steps down" in reader.story
    assert reader.leader() == 2


@exercise("Click the AppendEntries that is on its way to node 3.")
def log_matching(reader):
    number = reader.browser.ask("run.messages.find((it) => it.to === 3 && it.word === 'no-op').id")
    click(reader.browser, f"$('ring').querySelector('[data-look=\"{number}\"]')")
    assert fields(reader.browser)["prevLogIndex"] == "3"
    assert reader.browser.ask("$('table').rows[3].querySelectorAll('.entry').length") == 1
    reader.do("Play")
    assert "Node 3 rejects the AppendEntries of node 2" in reader.story
    assert reader.values[2] == "x is 2"


@exercise("Only node 1 has x=2 and x=3. Connect it")
def logs_disagree(reader):
    reader.do("Connect: node 1")
    assert (reader.answers, reader.leader()) == (["OK"] * 3, 1)


@exercise("Node 3 lacks x=1. Stop node 2 and start node 1.")
def voting_restriction(reader):
    reader.do("Stop: node 2", "Start: node 1")
    assert reader.leader() == 1
    assert reader.values == ["x is 1", "", "x is 1"]


@exercise("All nodes are stopped. Start only node 2.")
def crash(reader):
    reader.do("Start: node 2")
    assert term_of(reader.nodes[2]) > 2
    assert "becomes the leader" not in reader.story
    assert "x=1" in reader.browser.ask("$('table').rows[2].innerText")


@exercise("This is step (c), and a majority has x=1. Stop node 2 instead of node 1.")
def majority_not_committed(reader):
    assert reader.story.endswith("The entry is still not committed.")
    reader.do("Stop: node 2")
    assert "current term, 4. Node 1 commits it, and that commits x=1 too." in reader.story


@exercise("Node 5 is back, and node 1 has crashed. Stop node 2 as well.")
def current_term(reader):
    reader.do("Stop: node 2")
    assert reader.leader() in (3, 4)
    assert reader.values[2:] == ["x is 1"] * 3


@exercise("Stop node 1.")
def pre_vote(reader):
    reader.do("Stop: node 1")
    assert "wins the pre-vote" in reader.story
    assert reader.leader()


@exercise("Node 1 has not compacted its log yet. Start node 3.")
def snapshots(reader):
    reader.do("Start: node 3")
    assert reader.values == ["x is 2"] * 3
    assert "snapshot" not in reader.story


@exercise("Click the link between nodes 1 and 2 to mend it.")
def two_majorities(reader):
    reader.mend(1, 2)
    assert "becomes the leader" not in reader.story
    assert "committed twice" not in reader.story
    assert reader.browser.ask("$('table').rows[2].cells[1].innerText") == "1 2 3 4 5"


@exercise("x=1 is waiting. Click the link between nodes 1 and 2 to mend it.")
def members(reader):
    assert reader.answers == ["waits"]
    reader.mend(1, 2)
    assert reader.answers == ["OK"]


@exercise("The bucket is frozen. Stop node 1")
def buckets(reader):
    states = "[1, 2].map((it) => $('buckets').rows[it].cells[4].className)"
    assert reader.browser.ask(states) == ["frozen", "importing"]
    reader.do("Stop: node 1")
    reader.watch()
    assert reader.browser.ask(states) == ["gone", "owned"]


WITH_SEVERAL_CLICKS = (
    "first-write",
    "why-leader",
    "log",
    "split-brain",
    "one-leader",
    "new-leader",
    "voting-restriction",
    "timeout",
)


@pytest.mark.system
@pytest.mark.parametrize(
    ("name", "pace"),
    [*((it, "patient") for it in LESSONS), *((it, "hasty") for it in WITH_SEVERAL_CLICKS)],
)
def test_an_exercise_shows_what_its_answer_says(browser, address, name, pace):
    words, steps = EXERCISES[name]
    visit(browser, address, f"lesson={name}&t=99", 1366, 768)
    assert words in browser.ask("$('try').innerText")
    assert LESSONS[name].answer
    reader = Reader(browser, patient=pace == "patient")
    reader.start_over("Set up")
    steps(reader)
    assert browser.ask("$('logs').scrollWidth <= $('logs').clientWidth"), "no log is cut off"


@pytest.mark.system
@pytest.mark.parametrize("moment_ms", [0, 260])
def test_the_first_exercise_needs_no_set_up(browser, address, moment_ms):
    visit(browser, address, f"lesson=first-write&t={moment_ms}")
    EXERCISES["first-write"][1](Reader(browser, patient=False))


@pytest.mark.system
def test_time_goes_on_after_a_click_and_stops_when_nothing_more_happens(browser, address):
    visit(browser, address, "lesson=first-write")
    browser.call("Emulation.setEmulatedMedia", features=[])
    browser.ask("$('speed').add(new Option('', 20, true, true))")
    press(browser, "Write: node 1")
    wait_until(lambda: browser.ask("now > 0 && !going"), "time has passed and stopped")
    assert browser.ask("$('requests').textContent") == "x=1 to node 1: OK"
    assert browser.ask("now < run.until")


@pytest.mark.system
def test_clicks_that_do_not_wait_for_the_server_still_let_time_pass(browser, address):
    visit(browser, address, "lesson=first-write")
    reader = Reader(browser, patient=True)
    browser.ask(
        "['stop-3', 'write-1', 'stop-2'].forEach((it) =>"
        " document.querySelector(`[data-do=${it}]`).click())"
    )
    browser.call("Runtime.evaluate", expression="acting", awaitPromise=True)
    assert reader.answers == ["OK"]
