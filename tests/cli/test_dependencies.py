"""A node does not start in an environment that lacks a dependency, and says what to install."""

import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

import eraft
from tests.cli.local import WAIT_S

pytestmark = [pytest.mark.usefixtures("real_starts"), pytest.mark.slow]


SERVE = ("-m", "eraft", "serve", "--data-dir", "none")
HOST = """
import asyncio
from eraft.host import Host, NodeOptions
asyncio.run(Host(NodeOptions("none"), None).__aenter__())
"""


def link_packages(packages: Path, without: str) -> None:
    """Fill a directory with links to the installed packages, except one."""
    for path in Path(sysconfig.get_path("purelib")).iterdir():
        if not path.name.startswith(without):
            (packages / path.name).symlink_to(path)


def run(packages: Path, *words: str) -> subprocess.CompletedProcess[str]:
    """Run Python with these packages alone."""
    return subprocess.run(
        [sys.executable, "-S", *words],
        env={"PYTHONPATH": f"{packages}:{Path(eraft.__file__).parent.parent}"},
        cwd=packages,
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
    )


@pytest.mark.parametrize("name", ["lupa", "cryptography", "orjson"])
def test_a_missing_dependency_is_named(name: str, tmp_path: Path) -> None:
    """Lupa and cryptography are imported at their first use, orjson by every command."""
    link_packages(tmp_path, without=name)
    result = run(tmp_path, *SERVE)
    assert result.returncode == 2
    assert result.stderr.startswith(f"eraft: {name} is not installed")
    assert f"{sys.executable} -m pip install '{name}" in result.stderr


def test_an_outdated_dependency_is_named(tmp_path: Path) -> None:
    link_packages(tmp_path, without="h11-")
    (tmp_path / "h11-0.9.dist-info").mkdir()
    (tmp_path / "h11-0.9.dist-info" / "METADATA").write_text("Name: h11\nVersion: 0.9\n")
    result = run(tmp_path, *SERVE)
    assert result.returncode == 2
    assert result.stderr.startswith("eraft: h11 0.9 is too old")


def test_a_build_of_lupa_without_lua_5_1_is_named(tmp_path: Path) -> None:
    link_packages(tmp_path, without="lupa")
    for name, text in (("lupa/__init__.py", ""), ("lupa-2.99.dist-info/METADATA", "Version: 2.99")):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    assert "this build of lupa lacks lupa.lua51" in run(tmp_path, *SERVE).stderr


@pytest.mark.ci
def test_a_node_in_a_program_checks_its_dependencies(tmp_path: Path) -> None:
    link_packages(tmp_path, without="cryptography")
    assert "ConfigError: cryptography is not installed" in run(tmp_path, "-c", HOST).stderr
