"""The wheel is enough to deploy, and the files in deploy/ begin with tested examples."""

import os
import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from eraft.cli import celery_file
from eraft.cli.main import main
from tests.deploy.manual import COMPOSE_UP, HELM_INSTALL
from tests.docs.pages import ROOT

DEPLOY = ROOT / "deploy"
PRINTED = [*DEPLOY.glob("eraft*"), *(DEPLOY / it for it in ("haproxy.cfg", "alerts.yml"))]


def test_the_command_prints_the_files_of_the_checkout(capsys: pytest.CaptureFixture) -> None:
    for file in PRINTED:
        assert main(["deploy-file", file.name]) == 0
        assert capsys.readouterr().out == file.read_text()


def test_a_wrong_name_is_answered_with_the_right_ones(capsys: pytest.CaptureFixture) -> None:
    assert main(["deploy-file", "eraft"]) == 2
    assert "eraft.service" in capsys.readouterr().err


@pytest.mark.ci
def test_a_wheel_from_the_sdist_prints_them_without_a_checkout(tmp_path: Path) -> None:
    source, installed = tmp_path / "source", tmp_path / "installed"
    built = shutil.ignore_patterns("*.so", "*.c", "__pycache__")
    for folder in ("eraft", "deploy"):
        shutil.copytree(ROOT / folder, source / folder, symlinks=True, ignore=built)
    for file in ("pyproject.toml", "setup.py", "MANIFEST.in", "README.md", "LICENSE"):
        shutil.copy(ROOT / file, source)
    environment = {**os.environ, "ERAFT_ONLY": "none", "ERAFT_IMPL": "python"}
    words = [sys.executable, "-m", "build", "--no-isolation", "--outdir", tmp_path, source]
    subprocess.run(words, env=environment, cwd=tmp_path, capture_output=True, check=True)
    shutil.rmtree(source)
    with zipfile.ZipFile(*tmp_path.glob("*.whl")) as wheel:
        wheel.extractall(installed)
    for file in PRINTED:
        # With -m, Python takes the package from the working directory.
        words = [sys.executable, "-m", "eraft", "deploy-file", file.name]
        assert subprocess.check_output(words, env=environment, cwd=installed) == file.read_bytes()
    words = [sys.executable, "-m", "eraft", "celery-file"]
    printed = subprocess.check_output(words, env=environment, cwd=installed)
    assert printed == celery_file.FILE.read_bytes()


@pytest.mark.slow
def test_make_dist_compiles_nothing_but_the_wheel() -> None:
    words = ["make", "--dry-run", "--always-make", "dist", "ERAFT_IMPL=cython"]
    planned = subprocess.check_output(words, cwd=ROOT, text=True)
    assert planned.count(" -m build ") == 1
    assert "build_ext" not in planned


@pytest.mark.parametrize(
    ("file", "recipe"),
    [("chart/values.yaml", HELM_INSTALL), ("compose.yaml", COMPOSE_UP)],
    ids=["chart", "compose"],
)
def test_the_first_example_is_the_tested_recipe_for_standalone_mode(file: str, recipe: str) -> None:
    first = re.search(r"(?m)(^#   .*\n)+", (DEPLOY / file).read_text())
    assert first and re.sub(r"(?m)^#   ", "", first[0]) == recipe
    assert "mode" not in recipe.lower()


@pytest.mark.slow
def test_no_message_tells_users_to_install_eraft_from_an_index() -> None:
    by_name = re.compile(r"""install ['"`]?eraft\[|pip install ['"]?eraft""")
    assert not [it for it in (ROOT / "eraft").rglob("*.py") if by_name.search(it.read_text())]
