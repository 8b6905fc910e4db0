"""Fault codes: from their sources, over the wire, to the diagnosis."""

from dataclasses import replace

import orjson
import pytest

from eraft._impl import frames
from eraft.diagnosis import advice, from_status, inactive
from eraft.diagnosis.faults import Code, Fault, code_of, read_codes
from eraft.errors import ProtocolError
from eraft.node.monitoring import health, node_reports, node_status
from eraft.node.monitoring.node_reports import GroupText, Report
from eraft.node.node import Node
from eraft.node.peers import handshake
from eraft.tools.cluster_client import admin, status_report
from eraft.types import PROTOCOL
from tests.sim.opening import opened


def body(frame: bytes) -> bytes:
    return frame[frames.FRAME_HEADER_BYTES + 1 :]


def rejection(node: Node, hello: bytes) -> str:
    with pytest.raises(ProtocolError) as caught:
        handshake.check(hello, node.identity, node.table)
    return str(caught.value)


def test_every_code_has_a_next_step() -> None:
    assert [*advice.NEXT_STEPS] == [*Code]


def test_the_code_decides_and_not_the_words() -> None:
    assert advice.next_step(Fault("TLS", Code.VERSION)) == "start it with a newer eraft"
    assert not advice.NodeState(refusal=Fault("formatted again")).has_lost(1)
    assert advice.NodeState(refusal=Fault("wiped", Code.FORMATTED_AGAIN)).has_lost(1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"protocol": PROTOCOL + 1}, Code.VERSION),
        ({"store_id": "another"}, Code.FORMATTED_AGAIN),
        ({"founders": {"1": "elsewhere:1"}}, Code.BOOTSTRAP_LIST),
        ({"channel": 7}, Code.HANDSHAKE),
        ({"cluster_id": "another"}, Code.OTHER),
        ({"to": 3}, Code.OTHER),
    ],
)
def test_both_sides_of_a_rejected_handshake_know_its_code(
    change: dict[str, object], code: Code
) -> None:
    nodes = opened().nodes
    hello = orjson.loads(body(handshake.encode(nodes[2].identity, 1, handshake.MAIN, PROTOCOL)))
    here = rejection(nodes[1], orjson.dumps(hello | change))
    there = rejection(nodes[2], body(handshake.refusal(here)))
    assert isinstance(here, Fault) and isinstance(there, Fault)
    assert (here.code, there.code) == (code, code)
    without_code = rejection(nodes[2], orjson.dumps({"error": here}))
    assert (without_code, code_of(without_code)) == (there, code)


def test_the_name_of_a_cluster_does_not_choose_the_advice() -> None:
    nodes = opened().nodes
    identity = replace(nodes[2].identity, cluster_id="TLS-test")
    why = rejection(nodes[1], body(handshake.encode(identity, 1, handshake.MAIN, PROTOCOL)))
    assert advice.next_step(why) == "see its log for details"


@pytest.mark.parametrize("text", ["new words", "long " * 1000])
def test_reports_carry_codes(text: str) -> None:
    node = opened(nodes=1).nodes[1]
    node.disk_space.full = text
    suspended = (GroupText(1, Fault("for now", Code.SUSPENDED)),)
    report = node_reports.of_node(node, None, None)._replace(quarantined=suspended)
    form = orjson.loads(body(node_reports.encode(report)))["answer"]
    found = node_reports.decode(form, "report")
    assert found == report
    assert [code_of(it) for it in found.ailments] == [Code.DISK_FULL]
    assert code_of(found.quarantined[0].why) is Code.SUSPENDED


def test_the_code_is_guessed_for_reports_of_earlier_releases() -> None:
    node = opened(nodes=1).nodes[1]
    node.on_free_disk(1)
    form = orjson.loads(orjson.dumps(Report(ailments=(*health.faults(node),))._asdict()))
    assert code_of(node_reports.decode(form, "report").ailments[0]) is Code.DISK_FULL


@pytest.mark.slow
def test_eraft_status_gets_codes_and_does_not_print_them(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = opened().nodes
    nodes[1].peers[2].connected = False
    nodes[1].peers[2].refusal = Fault("new words", Code.VERSION)
    nodes[3].replicas[1].isolation.suspend("a bad message")

    def ask(where: str, *words: str, answer_s: float) -> object:
        return orjson.loads(orjson.dumps(node_status.of_node(nodes[int(where)], {})))

    monkeypatch.setattr(admin, "ask", ask)
    found = status_report.ask_all({it: str(it) for it in nodes})
    assert not any("codes" in node for node in found.values())
    inactive.mark(found)
    assert [code_of(it["inactive"]) for it in found.values() if it["inactive"]] == [Code.VERSION]
    state = from_status.node_state(found[3])
    assert (state.lacks(1), state.has_lost(1)) == (True, False)


def test_codes_of_later_releases_count_as_other() -> None:
    assert read_codes([["disk", "not-yet-invented"]], "here")["disk"].code is Code.OTHER


@pytest.mark.parametrize(
    "pairs", [None, "ab", {}, ["ab"], [["a"]], [["a", "tls", "b"]], [["a", 1]], [[[], "tls"]]]
)
def test_malformed_codes_are_refused(pairs: object) -> None:
    with pytest.raises(ProtocolError, match=r"^here: codes: "):
        read_codes(pairs, "here")
