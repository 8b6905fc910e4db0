"""The restless mode really disturbs, finds a known fault, and has no hidden exceptions."""

import re
import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest

from eraft.node.scripts.script_cache import Scripts
from eraft.scripting import Script
from tests.node.relay.fronts import FRONT, answer, gid_of, leader_of, replies, standalone
from tests.sim.conversation import Conversation, encoded
from tests.sim.restless import scope
from tests.sim.restless.exceptions import EXCEPTIONS
from tests.sim.restless.mode import KINDS, MOVES, RESTARTS, Restless

ROOT = Path(__file__).parents[3]


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_each_command_of_a_pipeline_meets_another_replica(kind, monkeypatch):
    world, servers, send = standalone(), [], Conversation.send

    def record(client, *commands):
        gid = gid_of(world)
        servers.append((gid, world.nodes[FRONT].leader_of(gid)))
        send(client, *commands)

    monkeypatch.setattr(Conversation, "send", record)
    restless = Restless(kind, "", monkeypatch)
    assert answer(world, world.connect(FRONT), encoded(b"INCR", b"n") * 3) == replies(1, 2, 3)
    assert restless.counts == {kind: 4}
    assert [before != after for before, after in pairwise(servers)] == [True] * 3
    assert len({gid for gid, _ in servers}) == (2 if kind == MOVES else 1)
    assert sum(world.incarnation(it) - 1 for it in world.ids) == (4 if kind == RESTARTS else 0)


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_a_test_keeps_its_clock_and_a_leader_that_it_knows(kind, monkeypatch):
    world, restless = standalone(), Restless(kind, "", monkeypatch)
    before = world.now_us, gid_of(world), leader_of(world)
    assert world.connect(FRONT).ask("INCR n") == replies(1)
    assert restless.counts[kind] == 1
    assert (world.now_us, gid_of(world), leader_of(world)) == before


@pytest.mark.slow
@pytest.mark.parametrize("kind", [None, *KINDS])
def test_only_a_restless_cluster_shows_a_front_that_forgets_scripts(kind, monkeypatch):
    forgetful = type("Forgetful", (Scripts,), {"try_add": lambda *_: None})
    monkeypatch.setattr("eraft.node.assembly.Scripts", forgetful)
    world = standalone()
    if kind:
        Restless(kind, "", monkeypatch)
    client, received = world.connect(FRONT), b""
    for text in (b"return 1", b"return 2", b"return 3"):
        client.ask("MULTI", encoded(b"EVAL", text, b"0"), "EXEC")
        received += client.ask(encoded(b"EVALSHA", Script.sha1_of(text), b"0"))
    assert b"NOSCRIPT" in received if kind else received == replies(1, 2, 3)


@pytest.mark.parametrize(("page", "words"), sorted({*EXCEPTIONS.values()}))
def test_the_manual_has_each_exception(page, words):
    assert words in " ".join((ROOT / "docs/reference" / page).read_text().split())


def test_each_name_in_the_lists_stands_for_one_test_or_file():
    names = [path.name for path in scope.FILES]
    names += (it for path in scope.FILES for it in re.findall(r"def (test_\w+)", path.read_text()))
    listed = [it for it in (*scope.MECHANISMS, *EXCEPTIONS) if isinstance(it, str)]
    assert [it for it in listed if names.count(it) != 1] == []
    assert [it for it in scope.PATTERNS if not any(scope.NODE_TESTS.glob(it))] == []


@pytest.mark.system
@pytest.mark.parametrize(
    "options",
    [
        "--restless=leaders --suite=main tests/node/tickets",
        "--restless=leaders --suite=ci --ignore=tests/node/tickets",
        "--restless=restarts --suite=main --ignore=tests/node/tickets",
        "--restless=moves --suite=main --ignore=tests/node/tickets",
    ],
)
def test_the_runs_that_take_too_long_for_ci_pass(options):
    subprocess.run([sys.executable, "-m", "pytest", "-q", *options.split()], cwd=ROOT, check=True)
