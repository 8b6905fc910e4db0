"""The image of deploy/Containerfile, built without an engine or a registry.

`python -m tests.containers.image` builds it ahead of the tests. It is kept in build/image, and
built again when a file of it has changed.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import ssl
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
WORK = ROOT / "build/image"
TOOLS = ("buildah", "debootstrap", "bwrap")
RECIPE = ROOT / "deploy/Containerfile"
SUITE = RECIPE.read_text().partition("/debian:")[2].partition("-slim")[0]
BUILDAH = ["buildah", "--root", str(WORK / "store"), "--storage-driver", "vfs"]


@dataclass(frozen=True)
class Image:
    """The files of an image, and its configuration in Docker's format."""

    root: Path
    config: dict[str, Any]

    @property
    def environment(self) -> dict[str, str]:
        return dict(it.split("=", 1) for it in self.config["Env"])


def _run(*words: object) -> str:
    done = subprocess.run([*map(str, words)], capture_output=True, text=True, check=False)
    assert done.returncode == 0, (words, done.stdout[-3000:], done.stderr[-3000:])
    return done.stdout.strip()


def _digest() -> str:
    files = [it for it in (ROOT / "eraft").rglob("*") if it.is_file()]
    files = [it for it in files if it.suffix not in (".c", ".so", ".pyc")]
    others = (".dockerignore", "pyproject.toml", "setup.py", "requirements-dev.lock")
    found = hashlib.sha256()
    for path in sorted([*files, RECIPE, *(ROOT / it for it in others)]):
        found.update(bytes(path) + path.read_bytes())
    return found.hexdigest()


def _make_base() -> None:
    """Make a Debian in place of the registry's, which reaches PyPI as this machine does."""
    files = WORK / "debian"
    if not files.exists():
        shutil.rmtree(WORK / "unfinished", ignore_errors=True)
        _run("debootstrap", "--variant=minbase", SUITE, WORK / "unfinished")
        shutil.rmtree(WORK / "unfinished/var/cache/apt/archives")
        (WORK / "unfinished").rename(files)
    shutil.copy(ssl.get_default_verify_paths().cafile, files / "etc/pip-ca.crt")
    index = os.environ.get("PIP_INDEX_URL", "https://pypi.org/simple")
    (files / "etc/pip.conf").write_text(f"[global]\ncert = /etc/pip-ca.crt\nindex-url = {index}\n")
    base = _run(*BUILDAH, "from", "scratch")
    _run(*BUILDAH, "add", base, files, "/")
    _run(*BUILDAH, "commit", "--rm", base, "localhost/base")


def built() -> Image:
    """Return the image of this checkout. Its modules are not optimized, which saves minutes."""
    stamp, digest = WORK / "digest", _digest()
    if not stamp.exists() or stamp.read_text() != digest:
        stamp.unlink(missing_ok=True)
        shutil.rmtree(WORK / "store", ignore_errors=True)
        WORK.mkdir(parents=True, exist_ok=True)
        _make_base()
        options = ["--isolation=chroot", "--ulimit=nofile=4096:4096", "--format=docker"]
        options += ["--build-arg=BASE=localhost/base", "--build-arg=ERAFT_OPTIMIZE=0"]
        _run(*BUILDAH, "build", *options, "--file", RECIPE, "--tag=localhost/eraft", ROOT)
        _run(*BUILDAH, "from", "--name=eraft", "localhost/eraft")
        stamp.write_text(digest)
    described = json.loads(_run(*BUILDAH, "inspect", "--type=image", "localhost/eraft"))
    return Image(Path(_run(*BUILDAH, "mount", "eraft")), described["Docker"]["config"])


if __name__ == "__main__":
    print(built().root)
