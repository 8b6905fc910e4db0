"""The title of a running command, as `ps` shows it to other users."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.tools.dev.running import serving

pytestmark = pytest.mark.slow

PROGRAM = """
from eraft.tools import process_title
process_title.hide_passwords()
print(open("/proc/self/cmdline").read().rstrip("\\0"), end="")
"""


def title(*words: str) -> list[str]:
    """Return the arguments that the title still shows, in a process without an environment."""
    command = [sys.executable, "-c", PROGRAM, *words]
    environment = {"PYTHONPATH": os.pathsep.join(sys.path), "ERAFT_IMPL": "python"}
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    return result.stdout.split("\0")[3:]


@pytest.mark.parametrize(
    "secret",
    [
        ["--requirepass", "hunter2", "--port", "1"],
        ["--RequirePass=hunter2"],
        ["--masterauth hunter2"],
        ["--primaryauth", "--hunter2"],
        ["--tls-key-file-pass", "hunter2"],
        ["--tls-client-key-file-pass", "hunter2"],
        [">hunter/2", "~*"],
        ["<hunter2"],
        ["#" + "f" * 64],
        ["--user app on >hunter2"],
        ["redis://:hunter2@host"],
        [' "rediss://me:hun/ter\n2@host"'],
        ["redis://host:26379?master_name=m&sentinel_password=hunter2"],
        ["unix:/run/redis.sock?pass%77ord=hunter2"],
        ["--from=rediss://host?ssl_password=hunter2"],
    ],
)
def test_the_title_ends_before_a_password(secret):
    assert title("dev", "--user", "app", *secret) == ["dev", "--user", "app"]


def test_a_title_without_a_password_stays():
    words = ["--password-file", "pw", "serve", "--data-dir", "/a:b@c #1/n1", "--peer", "[::1]:1"]
    assert title(*words, "redis://host:6379/0") == [*words, "redis://host:6379/0"]


def test_a_serving_node_does_not_show_its_password(tmp_path):
    with serving(tmp_path, "dev", "--port", 0, "--requirepass", "hunter2") as served:
        shown = Path(f"/proc/{served.pid}/cmdline").read_bytes()
    assert shown.rstrip(b"\0").endswith(b"dev\0--port\x000")
