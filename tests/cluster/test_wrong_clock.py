"""A cluster that was started once with wall clocks that were two hours ahead."""

import os
import subprocess
import time
from pathlib import Path

import pytest

from eraft.tools.backup.command_reader import BEGIN_MARK, END_MARK
from eraft.tools.cluster_client import admin
from tests.cli.local import eraft, wait_until
from tests.cluster.nodes import running

pytestmark = pytest.mark.system


AHEAD = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, now);
    if (clock == CLOCK_REALTIME) now->tv_sec += 7200;
    return result;
}"""
SMALL = ("--nodes", 1, "--groups", 1, "--replicas", 1)


def test_the_offset_is_named_and_a_backup_is_the_way_back(tmp_path: Path) -> None:
    shim, file = tmp_path / "ahead.so", tmp_path / "keys.resp"
    words = ["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", str(shim), "-ldl"]
    subprocess.run(words, input=AHEAD, text=True, check=True)
    with running(tmp_path / "old", *SMALL) as old, running(tmp_path / "new", *SMALL) as new:
        old.do("stop")
        old.do("start", LD_PRELOAD=f"{os.environ.get('LD_PRELOAD', '')} {shim}")
        with old.wire() as wire:
            assert wire.ask("SET", "relative", 1, "EX", 1000) == b"+OK\r\n"
        old.do("stop")
        old.do("start")
        wait_until(lambda: "s ahead of the wall clocks" in old.log("n1"), "the log names it")
        assert "!! Node 1: the clock of group 1 is 71" in old.cluster("status").stdout

        in_1000_s = admin.encode("SET", "absolute", 1, "PXAT", int(time.time() + 1000) * 1000)
        file.write_bytes(BEGIN_MARK + in_1000_s + END_MARK)
        for words in (
            ("import", file, "--merge", "--dir", old.directory),
            ("backup", "create", tmp_path / "b", "--dir", old.directory),
            ("backup", "restore", tmp_path / "b", "--dir", new.directory),
        ):
            result = eraft(*words)
            assert result.returncode == 0, result.stderr
        for cluster in (old, new):
            with cluster.client() as client:
                assert 700 < client.ttl("relative") <= 1002
                assert 700 < client.ttl("absolute") <= 1002
        assert "clock" not in new.cluster("status").stdout
