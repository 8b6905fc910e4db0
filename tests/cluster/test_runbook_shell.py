"""The runbooks of the archive and of queues work in the shell of their index, with TLS and users.

Only the examples' addresses, paths, positions and times are replaced.
"""

import os
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from eraft.tools import times
from eraft.tools.times import now_ms
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.archives import Archiver, ok
from tests.cluster.nodes import running
from tests.docs.pages import blocks, script
from tests.docs.runbooks import RUNBOOKS, examples

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif(shutil.which("redis-cli") is None, reason="redis-cli is not installed"),
]

SETUP = "".join(blocks(RUNBOOKS / "README.md")[:2])


class Shell:
    def __init__(self, cluster, directory):
        self.cluster, self.directory, node = cluster, directory, cluster.node("n1")
        self.names = {
            "10.0.0.1:26379,10.0.0.2:26379,10.0.0.3:26379": node["admin"],
            "10.1.0.1:26379": node["admin"],
            "10.0.0.1 -p 7379": cluster.table()["nodes"]["1"]["client_tls"].replace(":", " -p "),
            "/etc/eraft/m1": f"{directory}/local",
            "/etc/eraft": str(directory),
            "s3://my-bucket/prod": "./archive",
            " URL": " ./archive",
            " QUEUE": " mail",
        }

    def __call__(self, commands, status=0):
        text = SETUP + commands
        for example, own in self.names.items():
            text = text.replace(example, own)
        environment = {key: it for key, it in os.environ.items() if "ERAFT_TLS" not in key}
        done = subprocess.run(
            ["bash", "-O", "expand_aliases", "-ec", text],
            cwd=self.directory,
            env=environment | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=WAIT_S,
            check=False,
        )
        assert done.returncode == status, (commands, done.stdout, done.stderr)
        return done.stdout + done.stderr


@pytest.fixture
def site(tmp_path, monkeypatch):
    """Starts a cluster whose password is its name, and yields a shell for it."""
    ok("certs", "--cluster-id", "shop", "--dir", tmp_path, "local=127.0.0.1")
    flags = ["--groups", 2, "--replicas", 1]
    for name, file in (("ca", "ca.crt"), ("cert", "local.crt"), ("key", "local.key")):
        monkeypatch.setenv(f"ERAFT_TLS_{name.upper()}", str(tmp_path / file))
        flags += [f"--tls-{name}", tmp_path / file]
    (tmp_path / "password").touch(0o600)

    @contextmanager
    def start(name, mode="standalone", nodes=1):
        with running(tmp_path / name, "--mode", mode, "--nodes", nodes, *flags) as cluster:
            (tmp_path / "password").write_text(f"the {name}\n")
            shell = Shell(cluster, tmp_path)
            with cluster.wire() as wire:
                assert wire.ask("ACL", "SETUSER", "default", f">the {name}") == b"+OK\r\n"
            yield shell

    return start


def in_blocks(page):
    return [*map(script, blocks(RUNBOOKS / page, "sh|console"))]


def in_text(page):
    """Return the commands in the sentences and tables of a page, but not the bare names of some."""
    found = re.findall(r"`((?:eraft|redis-cli) [^`]+)`", (RUNBOOKS / page).read_text())
    return [it for it in dict.fromkeys(found) if not re.fullmatch(r"eraft \w+ (?!forget)\w+", it)]


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_a_flush_is_undone_and_a_lost_site_is_replaced(site, mode, tmp_path) -> None:
    find, extract, dry_run, requeue = in_blocks("undo.md")
    is_standalone = mode == "standalone"
    cli = f"redis-cli -n {3 * is_standalone}"
    with site("old", mode) as shell:
        if not is_standalone:
            shell.names |= {
                " --database 3 --replace": " --match '*' --replace",
                " --database 3": "",
            }
        archiver = Archiver(shell.cluster, tmp_path / "archive")
        archiver.wait_for()
        shell(f"{cli} SET user:1 old; {cli} RPUSH celery first; {cli} FLUSHDB")
        shell.names["2030-01-31T14:00Z"] = times.shown(now_ms())
        shell(f"{cli} RPUSH celery $(seq 211)")
        shell.names["2030-01-31T14:20Z"] = times.shown(now_ms())
        archiver.stop()
        shell.names["2:921:2"] = shell(find).split()[1]
        shell(extract)
        assert examples("undo.md")[1].lines[0] in shell(dry_run)
        for command in in_text("undo.md"):
            if ("--database" in command) == is_standalone:
                shell(command)
        shell("redis-cli ACL SETUSER default -rpush")
        shell(requeue, status=1)
        shell("redis-cli ACL SETUSER default +rpush")
        assert "all jobs are queued" in shell(requeue)
        assert shell(f"{cli} GET user:1; {cli} LLEN celery") == "old\n212\n"
        for command in in_text("archive-behind.md"):
            if "archive run" not in command:
                shell(command)
    with site("new", mode) as shell:
        shell("".join(in_blocks("lost-site.md")))
        assert shell(f"REDISCLI_AUTH='the old'\n{cli} LLEN celery") == "211\n"


def test_the_commands_on_queues_work(site) -> None:
    with site("shop") as shell:
        shell(
            r"""redis-cli SADD _kombu.binding.mail $'mail\x06\x16\x06\x16mail'
            redis-cli LPUSH mail poison TEXT
            redis-cli HSET bull:video:meta version 6
            redis-cli LPUSH bull:video:active 1
            redis-cli ZADD queues:default:delayed 1 due"""
        )
        wait_until(lambda: {'"mail"', '"video"'} < {*shell("eraft queues").split()}, "both show")
        for page in ("queue-stuck", "job-old", "jobs-fail", "jobs-returned", "script-stopped"):
            shell.names[" QUEUE"] = " video" if page == "jobs-fail" else " mail"
            for command in dict.fromkeys((*in_blocks(f"{page}.md"), *in_text(f"{page}.md"))):
                shell(command)
        assert shell("redis-cli LPOP {mail}:held; redis-cli LPOP queues:default") == "poison\ndue\n"


def test_the_alias_follows_redirections(site) -> None:
    with site("shop", "cluster", nodes=2) as shell:
        assert shell("redis-cli INCR a; redis-cli INCR b") == "1\n1\n"
