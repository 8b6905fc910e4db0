"""The chart's script that gives a pod its own TLS files, and no others."""

import subprocess
from pathlib import Path

import pytest

from tests.cli.local import WAIT_S, wait_until
from tests.containers.image import ROOT

pytestmark = pytest.mark.slow

OWN = {"ca.crt", "eraft-1.crt", "eraft-1.key"}


@pytest.fixture
def command(tmp_path: Path) -> list[str | Path]:
    for directory in ("all", "own"):
        (tmp_path / directory).mkdir()
    for name in (*OWN, "eraft-10.crt", "eraft-10.key"):
        (tmp_path / "all" / name).write_text(name)
    return ["sh", ROOT / "deploy/chart/own-key.sh", tmp_path / "all", tmp_path / "own", "eraft-1"]


def test_a_pod_starts_only_with_its_own_files(command, tmp_path: Path) -> None:
    subprocess.run([*command, "once"], check=True)
    assert {it.name: it.read_text() for it in (tmp_path / "own").iterdir()} == {n: n for n in OWN}
    (tmp_path / "all/eraft-1.crt").unlink()
    failed = subprocess.run([*command, "once"], capture_output=True, text=True, check=False)
    assert failed.returncode and "eraft-1.crt" in failed.stderr


def test_renewed_files_reach_the_pod_also_after_a_failed_copy(command, tmp_path: Path) -> None:
    source, copy = tmp_path / "all/eraft-1.key", tmp_path / "own/eraft-1.key"
    with subprocess.Popen([*command, "watch"], stderr=subprocess.PIPE, text=True) as watch:
        try:
            wait_until(copy.exists, "the key is copied")
            source.unlink()
            assert "eraft-1.key" in watch.stderr.readline()
            assert copy.read_text() == "eraft-1.key"
            source.write_text("renewed")
            wait_until(lambda: copy.read_text() == "renewed", "the key is renewed")
        finally:
            watch.terminate()
        assert watch.wait(WAIT_S) == 0
