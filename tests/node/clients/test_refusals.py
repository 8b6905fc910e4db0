"""What eraft cannot answer as Redis would is an error, with a code that clients raise."""

import pytest

from eraft import databases, features, limits
from eraft.shardkv.errors import is_limit_error, limit_error, refusal
from tests.compat.recorded import admitted, once
from tests.shardkv.group import Group
from tests.sim.conversation import encoded
from tests.sim.opening import opened

LONG_NAME = "n" * (limits.CONSUMER_NAME_BYTES + 1)


@pytest.mark.parametrize("mode", databases.MODES)
@pytest.mark.parametrize(
    "command",
    [
        "OBJECT IDLETIME s",
        f"XGROUP CREATE s {LONG_NAME} 0",
        f"ERAFT.ONCE s token XGROUP CREATE s {LONG_NAME} 0",
        f"EVAL \"return redis.call('XGROUP', 'CREATE', KEYS[1], '{LONG_NAME}', 0)\" 1 s",
        f"CLIENT SETNAME {'n' * (limits.CLIENT_NAME_BYTES + 1)}",
        f"KEYS {'*' * (limits.PATTERN_SIZE_BYTES + 1)}",
        encoded(b"RPUSH", b"k" * (limits.KEY_SIZE_BYTES + 1), b"job"),
    ],
    ids=lambda it: str(it[:12]),
)
def test_a_limit_has_its_own_code_also_when_the_request_is_repeated(
    command: str, mode: str
) -> None:
    world = opened(mode=mode)
    client = world.connect(world.leader(1))
    client.ask("XADD s 1 f v")
    assert [client.ask(command)[:9] for _ in range(2)] == [b"-REFUSED "] * 2


def test_a_missing_key_has_no_idle_time() -> None:
    group = Group()
    group.configure()
    assert group.execute("OBJECT", "IDLETIME", "k") is None


def test_a_token_keeps_the_general_code_until_the_upgrade_is_finished() -> None:
    group = Group()
    group.configure(protocol=features.REFUSAL_CODES - 1)
    request = once("token", *admitted("LCS k k"))
    group.execute("SET", "k", bytes(limits.LCS_BYTES))
    first, repeated = group.entry(request, request)
    assert first.startswith(b"REFUSED LCS") and repeated.startswith(b"ERR LCS")


def test_the_same_text_from_a_script_is_no_limit() -> None:
    assert is_limit_error(limit_error(b"too much"))
    assert not is_limit_error(refusal(b"too much"))
