"""What each lesson is about really happens in its scene."""

import json
from collections import Counter

import pytest

from eraft.learn import LESSONS, play


def moments(name, seed=1):
    """Return all nodes after each change of a run."""
    found, nodes = [], {}
    for frame in play(LESSONS[name], seed).recording.trace()["frames"]:
        nodes = {**nodes, **{key: node for key, node in frame.items() if key.isdigit()}}
        found.append(nodes)
    return found


def writes(node):
    return [text for _, text in node["log"] if text]


def committed(node):
    return [text for _, text in node["log"][: node["commit"]] if text]


def in_role(nodes, role):
    return [node for node in nodes.values() if node["role"] == role]


def text_of(name):
    return " ".join(event["text"] for event in play(LESSONS[name]).recording.trace()["events"])


def answers(name):
    return [(it.text, it.outcome, it.answer) for it in play(LESSONS[name]).requests]


def test_the_first_lesson_has_three_nodes_and_one_write_that_waits_for_a_majority():
    name = next(iter(LESSONS))
    assert (LESSONS[name].size, answers(name)) == (3, [("x=1", "done", "OK")])
    facts = {}
    for frame in play(LESSONS[name]).recording.trace()["frames"]:
        facts |= frame
        assert any(it["answer"] for it in facts["requests"]) == bool(committed(facts["1"]))
    assert all(committed(facts[node]) == ["x=1"] for node in "123")


def test_split_brain_the_smaller_side_decides_nothing():
    run = moments("split-brain")
    assert any(writes(nodes["1"]) == ["x=1"] for nodes in run)
    assert not any("x=1" in committed(node) for nodes in run for node in nodes.values())
    assert all(committed(node) == ["x=2"] for node in run[-1].values())
    assert answers("split-brain") == [("x=1", "refused", "not written"), ("x=2", "done", "OK")]


def test_majority_two_of_five_decide_nothing_and_three_do():
    run = moments("majority")
    few = [nodes for nodes in run if len(in_role(nodes, "stopped")) == 3]
    assert writes(few[-1]["1"]) == ["x=1", "x=2"]
    assert committed(few[-1]["1"]) == ["x=1"]
    assert committed(run[-1]["3"]) == ["x=1", "x=2"]


def test_log_a_node_that_was_away_gets_the_rest():
    run = moments("log")
    assert any(writes(nodes["3"]) == ["x=1"] and writes(nodes["1"])[-1] == "x=3" for nodes in run)
    assert run[-1]["3"]["log"] == run[-1]["1"]["log"]


def test_why_leader_only_the_leader_takes_writes_and_all_have_its_order():
    nodes = moments("why-leader")[-1]
    assert [writes(node) for node in nodes.values()] == [["x=2", "x=3"]] * 3
    assert answers("why-leader")[0] == ("x=1", "refused", "ask node 1")


def test_one_leader_two_stand_and_one_wins():
    run = moments("one-leader")
    assert any([node["term"] for node in in_role(nodes, "candidate")] == [1, 1] for nodes in run)
    assert len(in_role(run[-1], "leader")) == 1
    refusal = "Nodes 3 and 5 refuse node 2 their vote: in term 1 they have voted for node 1."
    assert refusal in text_of("one-leader")


def test_new_leader_the_old_one_follows_after_its_return():
    run = moments("new-leader")
    assert run[0]["1"]["role"] == "leader"
    assert (run[-1]["1"]["role"], run[-1]["1"]["term"]) == ("follower", 2)


def test_split_vote_three_candidates_have_one_vote_each():
    run = moments("split-vote")
    assert any(
        [node["votes"] for node in in_role(nodes, "candidate")] == [1, 1, 1] for nodes in run
    )
    assert in_role(run[-1], "leader")[0]["term"] > 1


def test_random_waits_the_first_election_succeeds():
    run = moments("random-waits")
    assert len({node["timeout"] for node in run[0].values() if "timeout" in node}) > 2
    waiting = next(nodes for nodes in run if in_role(nodes, "stopped"))
    ends = [node["since"] + node["timeout"] for node in in_role(waiting, "follower")]
    assert min(ends) == play(LESSONS["random-waits"]).recording.trace()["events"][1]["t"]
    assert in_role(run[-1], "leader")[0]["term"] == 2


def test_timeout_slow_messages_make_elections_fail():
    run = moments("timeout")
    first = next(
        nodes for nodes in run if nodes["1"]["role"] == "stopped" and in_role(nodes, "leader")
    )
    assert in_role(first, "leader")[0]["term"] > 3


def test_old_leader_two_lead_and_the_old_one_does_not_answer_with_its_old_value():
    run = moments("old-leader")
    both = [nodes for nodes in run if len(in_role(nodes, "leader")) == 2]
    assert {node["term"] for node in in_role(both[0], "leader")} == {1, 2}
    assert (both[-1]["1"]["x"], both[-1]["2"]["x"]) == ("1", "2")
    told = text_of("old-leader")
    assert "Now node 1 is sure, and answers the client: x is 1." in told
    assert "Node 1 gets no answer in time. It refuses the read" in told
    reads = [it[1:] for it in answers("old-leader") if not it[0]]
    assert reads == [("done", "x is 1"), ("refused", "refused")]


def test_logs_disagree_until_the_old_leader_removes_what_was_never_committed():
    run = moments("logs-disagree")
    assert any(writes(nodes["1"]) == ["x=1", "x=2", "x=3"] for nodes in run)
    assert [writes(node) for node in run[-1].values()] == [["x=1", "x=4"]] * 3
    assert "Node 1 removes x=2 and x=3 from its log" in text_of("logs-disagree")


def test_crash_of_all_loses_nothing_and_a_write_without_an_answer_may_survive():
    run = moments("crash")
    assert any(len(in_role(nodes, "stopped")) == 3 for nodes in run)
    assert [committed(node) for node in run[-1].values()] == [["x=1", "x=2"]] * 3
    assert "x=2 is on" not in text_of("crash")
    assert answers("crash")[1] == ("x=2", "unknown", "")


def messages(name):
    return play(LESSONS[name]).recording.trace()["messages"]


def test_log_matching_the_leader_goes_back_to_an_entry_that_the_follower_has():
    sent = [
        it for it in messages("log-matching") if it["term"] == 2 and 3 in (it["from"], it["to"])
    ]
    appends = [it["fields"] for it in sent if it["name"] == "AppendEntries"]
    replies = [it["fields"] for it in sent if it["name"] == "AppendEntries reply"]
    assert [it["prevLogIndex"] for it in appends] == [3, 1]
    assert appends[1]["entries"] == "2: x=1 (term 1)\n3: x=2 (term 1)\n4: no-op (term 2)"
    assert [(it["success"], it["matchIndex"]) for it in replies] == [
        ("false", "unknown"),
        ("true", 4),
    ]


def test_voting_restriction_the_first_candidate_lacks_a_committed_entry_and_loses():
    ask, _, reply, *_ = (it["fields"] for it in messages("voting-restriction") if it["term"] == 2)
    assert ask == {"term": 2, "candidateId": 3, "lastLogIndex": 1, "lastLogTerm": 1}
    assert reply == {"term": 2, "voteGranted": "false"}
    run = moments("voting-restriction")
    assert all(nodes["3"]["role"] != "leader" for nodes in run)
    assert committed(run[-1]["3"]) == ["x=1"]


def steps_of_figure_8(name):
    """Return the terms of each node's entries from index 2 on, by the step that the scene names."""
    found = {}
    for event in play(LESSONS[name]).recording.trace()["events"]:
        if event["text"].startswith("Step ("):
            logs = [node.disk for node in play(LESSONS[name], until_ms=event["t"]).nodes.values()]
            found[event["text"][6]] = [
                [log.term(index) for index in range(2, log.last_index + 1)] for log in logs
            ]
    return found


@pytest.mark.slow
def test_majority_not_committed_an_entry_on_a_majority_is_replaced():
    assert steps_of_figure_8("majority-not-committed") == {
        "a": [[2], [2], [], [], []],
        "b": [[2], [2], [], [], [3]],
        "c": [[2, 4], [2], [2], [2], [3]],
        "d": [[2, 4], [3], [3], [3], [3, 5]],
    }
    run = moments("majority-not-committed")
    assert not any("x=1" in committed(node) for nodes in run for node in nodes.values())
    told = text_of("majority-not-committed")
    assert "A majority has x=1. Node 1 does not commit it yet" in told
    assert "That log ends at index 1 in term 2, and its own ends at index 2 in term 2." in told
    assert "remove x=1 from their logs, which conflict with the log of node 5." in told


@pytest.mark.slow
def test_current_term_an_entry_of_the_leader_s_term_protects_the_one_before():
    assert steps_of_figure_8("current-term")["e"] == [[2, 4], [2], [2, 4], [2, 4], [3]]
    assert "Node 1 commits it, and that commits x=1 too." in text_of("current-term")
    assert "Nodes 3 and 4 refuse to vote for node 5" in text_of("current-term")


def test_pre_vote_a_node_that_is_cut_off_keeps_its_term():
    run = moments("pre-vote")
    assert any(in_role(nodes, "pre_candidate") for nodes in run)
    assert {node["term"] for nodes in run for node in nodes.values()} == {1}


@pytest.mark.slow
def test_no_scene_shows_a_pre_vote_before_its_lesson():
    for name in [*LESSONS][: [*LESSONS].index("pre-vote")]:
        shown = json.dumps([play(LESSONS[name]).recording.trace(), LESSONS[name].text]).lower()
        assert not any(word in shown for word in ("prevote", "pre-vote", "pre_candidate")), name


@pytest.mark.parametrize(
    "word", ["AppendEntries", "RequestVote", "candidate", "heartbeat", "quorum", "state machine"]
)
def test_the_words_of_the_paper_come_before_figure_8(word):
    before = [*LESSONS][: [*LESSONS].index("majority-not-committed")]
    assert any(word in paragraph for name in before for paragraph in LESSONS[name].text)


def test_snapshots_a_node_gets_the_result_of_entries_that_it_never_has():
    run = moments("snapshots")
    assert not any("x=1" in writes(nodes["3"]) for nodes in run)
    last = run[-1]
    assert last["3"]["snapshot"] == last["1"]["snapshot"] == {"index": 3, "term": 1, "x": "2"}
    assert (last["3"]["log"], last["3"]["x"]) == ([(1, "x=3")], "3")
    assert "Node 3 needs entry 2, which node 1 no longer has." in text_of("snapshots")


def disagreements(name, seed=1):
    """Return the indexes at which two different entries were ever committed."""
    entries = {
        (index, entry)
        for nodes in moments(name, seed)
        for node in nodes.values()
        for index, entry in enumerate(node["log"][: node["commit"]], 1)
    }
    return [index for index, times in Counter(index for index, _ in entries).items() if times > 1]


def test_two_majorities_commit_different_entries_without_joint_consensus():
    assert disagreements("two-majorities") == [3]
    assert answers("two-majorities") == [("x=1", "done", "OK")]
    assert "x=1" not in writes(in_role(moments("two-majorities")[-1], "leader")[0])
    told = text_of("two-majorities")
    assert "Entry 3 is committed twice: as x=1 of term 1 on node 1 and the no-op entry" in told
    assert "cannot take the log of node 2" in told


def test_two_majorities_node_2_commits_by_the_old_voters_and_then_counts_the_new():
    assert (
        "Entry 3 of term 2 is on 2 of 3 voters, a majority. So node 2 commits it, and “+4 +5” with"
        " it. Only now does it count 1, 2, 3, 4 and 5 as the voters."
    ) in text_of("two-majorities")


def test_members_the_second_step_is_told():
    told = text_of("members")
    assert "Node 2 begins the second step: it adds “leave” to its log." in told
    assert "both majorities. Node 2 commits it. That ends the joint configuration" in told
    assert "learn that “leave” is committed. That ends the joint configuration" in told


def test_members_a_leader_that_hears_only_one_majority_stops_leading():
    assert "Node 1 has not heard from both majorities for a while." in text_of("members")
    assert "Node 1 has heard from no quorum for a while." in text_of("split-brain")


@pytest.mark.slow
def test_members_the_same_split_does_no_harm_with_joint_consensus():
    assert not any(disagreements("members", seed) for seed in range(1, 4))
    run, old, new = moments("members"), (1, 2, 3), (1, 2, 3, 4, 5)
    assert [*dict.fromkeys((*it["1"]["voters"],) for it in run)] == [(old,), (old, new), (new,)]
    assert all(node["voters"] == [new] for node in run[-1].values())
    assert answers("members") == [("x=1", "refused", "not written"), ("x=2", "done", "OK")]
    assert text_of("members").count("x=1 is on 3 of 5 new voters and 1 of 3 old ones.") == 1


@pytest.mark.slow
def test_no_lesson_has_more_events_than_people_follow():
    assert max(len(play(it).recording.trace()["events"]) for it in LESSONS.values()) <= 40


@pytest.mark.slow
@pytest.mark.parametrize("name", LESSONS)
def test_no_seed_gives_a_term_of_a_group_two_leaders(name):
    for seed in range(1, 6):
        leaders = {}
        for nodes in moments(name, seed):
            for number, node in nodes.items():
                if node["role"] == "leader":
                    term = (int(number) - 1) // LESSONS[name].size, node["term"]
                    assert leaders.setdefault(term, number) == number
        assert leaders
