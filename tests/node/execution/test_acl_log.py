"""ACL LOG has each denied command once, with the names that its client has used."""

import pytest

from tests.node.execution.places import ADDRESS, CLUSTER, FRONTS, Place
from tests.node.relay.fronts import OK, answer
from tests.sim.conversation import Conversation
from tests.sim.world import World

pytestmark = pytest.mark.slow


SCRIPT = """EVAL "return redis.call('GET', '{k}secret')" 1 {k}own"""


@pytest.fixture
def client(place: Place, world: World) -> Conversation:
    """A client that may use one key and no channel, and may not call INCR."""
    place.query(place.node_id, "ACL SETUSER user on >pw ~{k}own resetchannels +@all -incr")
    world.until(lambda: all(it.authenticator.revision for it in world.nodes.values()))
    client = place.connect()
    login = ("AUTH user pw", "CLIENT SETNAME app", f"SELECT {database(place)}")
    assert answer(world, client, *login) == 3 * OK
    return client


def database(place: Place) -> int:
    return 0 if place.name == CLUSTER else 3


def only_entry(place: Place, node_id: int) -> dict[bytes, bytes]:
    """Return the fields of the cluster's one entry, which this node has."""
    assert not any(place.query(it, "ACL LOG") for it in place.world.others(node_id))
    (entry,) = place.query(node_id, "ACL LOG")
    fields = dict(zip(entry[::2], entry[1::2], strict=True))
    assert (fields[b"count"], fields[b"username"]) == (1, b"user")
    return fields


def denial(entry: dict[bytes, bytes]) -> bytes:
    return b"%(context)b %(reason)b %(object)b" % entry


@pytest.mark.parametrize(
    ("sent", "denied"),
    [
        ("INCR {k}own", b"toplevel command incr"),
        ("GET {k}secret", b"toplevel key {k}secret"),
        ("MULTI | SET {k}secret 1 | EXEC", b"multi key {k}secret"),
        ("ERAFT.ONCE {k}own t SET {k}secret 1", b"toplevel key {k}secret"),
    ],
)
def test_the_node_of_the_client_logs_a_command(
    place: Place, client: Conversation, sent: str, denied: bytes
) -> None:
    assert b"-NOPERM" in client.ask(*sent.split(" | "))
    entry = only_entry(place, place.node_id)
    assert denial(entry) == denied
    assert {b"addr=" + ADDRESS, b"name=app", b"db=%d" % database(place)} <= {
        *entry[b"client-info"].split()
    }


@pytest.mark.parametrize(
    ("sent", "denied"),
    [
        (SCRIPT, b"lua key {k}secret"),
        (f"MULTI | {SCRIPT} | EXEC", b"lua key {k}secret"),
        ("""EVAL "return redis.call('INCR', KEYS[1])" 1 {k}own""", b"lua command incr"),
        ("""EVAL "return redis.call('PUBLISH', 'news', 1)" 1 {k}own""", b"lua channel news"),
    ],
)
def test_the_leader_logs_the_call_of_a_script(
    place: Place, client: Conversation, sent: str, denied: bytes
) -> None:
    client.ask(*sent.split(" | "))
    entry = only_entry(place, place.leader)
    assert denial(entry) == denied
    assert {b"user=user", b"db=%d" % database(place)} <= {*entry[b"client-info"].split()}


def test_the_entry_of_equal_denials_names_the_last_client(
    place: Place, client: Conversation
) -> None:
    client.ask("INCR {k}own", "CLIENT SETNAME later", "INCR {k}own")
    (entry,) = place.query(place.node_id, "ACL LOG")
    assert entry[:2] == [b"count", 2]
    assert b"name=later" in entry[entry.index(b"client-info") + 1].split()


def test_the_entry_of_a_script_names_its_client_or_the_relay(
    place: Place, client: Conversation
) -> None:
    client.ask(SCRIPT)
    info = only_entry(place, place.leader)[b"client-info"].split()
    named = {b"addr=relay:0"} if place.name in FRONTS else {b"addr=" + ADDRESS, b"name=app"}
    assert named <= {*info}
