"""The choice of the implementation, and the stamp by which stale compiled modules are refused."""

import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from eraft import _sources
from tests.hot.twin import Twin

pytestmark = pytest.mark.slow


TWINS = re.findall(r"import (\w+) as \1", (_sources.PACKAGE / "_impl.py").read_text())
LOADED = """
import sys, eraft, eraft.net.server
files = [m.__file__ for name, m in sys.modules.items() if name.startswith("eraft.")]
print(eraft.IMPL, sum(file.endswith(".so") for file in files if "/_core/" not in file))
"""


@pytest.fixture
def package(tmp_path: Path, compiled: None) -> Path:
    ignored = shutil.ignore_patterns("*.c")
    return shutil.copytree(_sources.PACKAGE, tmp_path / "eraft", ignore=ignored)


def start(package: Path, impl: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", LOADED],
        cwd=package.parent,
        env={**os.environ, "ERAFT_IMPL": impl},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.parametrize("name", TWINS)
def test_a_compiled_module_has_all_names_of_its_twin(name: str) -> None:
    compiled, pure = getattr(Twin("cython"), name), getattr(Twin("python"), name)
    assert [it for it in pure.__all__ if not hasattr(compiled, it)] == []


@pytest.mark.system
def test_modules_that_are_compiled_in_place_are_interpreted_on_request(package: Path) -> None:
    in_place = sum(path.suffix == ".py" for path in _sources.sources())
    assert start(package).stdout == f"cython {in_place}\n"
    assert start(package, "python").stdout == "python 0\n"


@pytest.mark.ci
@pytest.mark.parametrize("suffix", sorted({path.suffix for path in _sources.sources()}))
def test_compiled_modules_are_refused_after_any_change_of_a_source(
    package: Path, suffix: str
) -> None:
    source = next(path for path in _sources.sources() if path.suffix == suffix)
    with (package / source.relative_to(_sources.PACKAGE)).open("a") as file:
        file.write("\n")
    assert "the compiled modules are outdated: run `make build`" in start(package).stderr
    assert start(package, "python").stdout == "python 0\n"


@pytest.mark.system
def test_an_install_without_cython_sources_runs_both_implementations(package: Path) -> None:
    expected = start(package).stdout
    for suffix in ("pyx", "pxd", "h"):
        for path in package.rglob(f"*.{suffix}"):
            path.unlink()
    assert start(package).stdout == expected
    assert start(package, "python").stdout == "python 0\n"


def test_no_cimport_has_the_form_whose_dependency_cython_overlooks() -> None:
    """After `from package cimport module`, a change of the module's .pxd rebuilds nothing."""
    root = _sources.PACKAGE.parent
    assert not [
        f"{path}: {package}"
        for path in _sources.sources()
        for package in re.findall(r"^from (eraft[\w.]*) cimport", path.read_text(), re.MULTILINE)
        if root.joinpath(*package.split(".")).is_dir()
    ]


def test_a_source_that_is_replaced_by_an_older_file_is_built_again(tmp_path: Path) -> None:
    touch_changed = runpy.run_path(str(Path(__file__).parents[1] / "setup.py"))["touch_changed"]
    changed, same = sources = [tmp_path / "changed.pyx", tmp_path / "same.pyx"]
    for text in ("before", "after"):
        changed.write_text(text)
        same.write_text("same")
        for path in sources:
            os.utime(path, (1, 1))
        touch_changed(sources, tmp_path / "build" / "sources.json")
    assert (changed.stat().st_mtime > 1, same.stat().st_mtime) == (True, 1)


@pytest.mark.system
def test_only_compiled_modules_that_cannot_be_loaded_cause_a_warning(package: Path) -> None:
    for stamp in package.glob("_core/stamp.*.so"):
        stamp.unlink()
    done = start(package)
    assert done.stdout == "python 0\n"
    assert "this is plain Python" in done.stderr
    for module in package.rglob("*.so"):
        module.unlink()
    done = start(package)
    assert (done.stdout, done.stderr) == ("python 0\n", "")
    assert "ERAFT_IMPL=cython, but the compiled modules" in start(package, "cython").stderr


def test_the_stamp_is_built_again_when_a_source_is_removed(tmp_path, monkeypatch) -> None:
    setup = runpy.run_path(str(Path(__file__).parents[1] / "setup.py"))
    monkeypatch.chdir(tmp_path)
    stamp, other = setup["STAMP"], Path("other.pxd")
    stamp.parent.mkdir(parents=True)
    stamp.touch()
    other.touch()
    os.utime(stamp, (1, 1))
    for sources in ([stamp, other], [stamp]):
        setup["touch_changed"](sources, Path("build/sources.json"))
        assert (stamp.stat().st_mtime > 1) == (other not in sources)
