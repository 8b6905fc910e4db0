"""Sidekiq 7 and 8, for the tests of the fetch class and of the guide.

Debian 12 has only Sidekiq 6.4. So apt downloads the packages of two later releases of Debian, and
micromamba installs a Ruby that is new enough for them. Both go to the user's cache, and change
nothing on the system.

To test other versions, let `ERAFT_SIDEKIQ_7` or `ERAFT_SIDEKIQ_8` name a directory with checkouts
of `GEMS`. `ERAFT_RUBY` names the directory of another `ruby`. Debian lacks the gems that change
Sidekiq's fetch, so their tests run only if `ERAFT_SIDEKIQ_PLUGINS` names a directory with
checkouts of `PLUGINS`.
"""

import os
import shutil
import subprocess
import tempfile
from functools import partial
from pathlib import Path

from eraft.cli import sidekiq_fetch
from tests.clients.library import Missing, cached, download, require, run

GEMS = ("sidekiq", "redis-client", "connection_pool")
PLUGINS = ("sidekiq-throttled", "redis-prescription", "concurrent-ruby", "sidekiq-limit_fetch")
FETCH = Path(sidekiq_fetch.__file__).with_suffix(".rb")
DEBIAN_RELEASES = {7: "trixie", 8: "forky"}
"""By the major version of their Sidekiq."""
PACKAGES = ("ruby-sidekiq", "ruby-redis-client", "ruby-connection-pool", "ruby-concurrent")
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
RUBY = "ruby=3.4"


def install(directory: Path, major: int = 8) -> dict[str, str]:
    """Copy the fetch class to a directory. Return Sidekiq's variables, or raise `Missing`."""
    gems = _checkouts(f"ERAFT_SIDEKIQ_{major}", GEMS) or _debians_gems(major)
    ruby = os.environ.get("ERAFT_RUBY") or cached("ruby", _install_ruby, RUBY) / "prefix/bin"
    sidekiq = next(it for it in gems if it.name.startswith("sidekiq"))
    shutil.copy(FETCH, directory)
    return {
        "PATH": os.pathsep.join(map(str, (sidekiq / "bin", ruby, os.environ["PATH"]))),
        "RUBYLIB": _load_path(gems),
    }


def plugins_load_path() -> str:
    """Return the part of RUBYLIB that has `PLUGINS`, or raise `Missing`."""
    plugins = _checkouts("ERAFT_SIDEKIQ_PLUGINS", PLUGINS)
    if not plugins:
        raise Missing("ERAFT_SIDEKIQ_PLUGINS is not set")
    return _load_path(plugins)


def _load_path(gems: list[Path]) -> str:
    # The library of concurrent-ruby is one level deeper than usual.
    directories = (gem / below for gem in gems for below in ("lib", "lib/concurrent-ruby"))
    return os.pathsep.join(str(it) for it in directories if it.is_dir())


def _checkouts(variable: str, names: tuple[str, ...]) -> list[Path]:
    """Return the checkouts in the directory that a variable names, or none if it is not set."""
    if not os.environ.get(variable):
        return []
    checkouts = [Path(os.environ[variable], it).absolute() for it in names]
    if not all((it / "lib").is_dir() for it in checkouts):
        raise Missing(f"{variable} names no directory with the sources of {', '.join(names)}")
    return checkouts


def _debians_gems(major: int) -> list[Path]:
    release = DEBIAN_RELEASES[major]
    place = cached("sidekiq", partial(_unpack_packages, release), " ".join((release, *PACKAGES)))
    gems = place / "usr/share/rubygems-integration/all/gems"
    if not any(gems.glob(f"sidekiq-{major}.*")):
        raise Missing(f"Debian {release} no longer has Sidekiq {major}")
    return sorted(gems.iterdir())


def _unpack_packages(release: str, _: Path, place: Path) -> None:
    """Run apt with lists of its own, so that the system never learns of the later release."""
    source = f"deb [signed-by={KEYRING}] {_debians_mirror()} {release} main\n"
    with tempfile.TemporaryDirectory() as scratch:
        work = Path(scratch)
        (work / "sources.list").write_text(source)
        (work / "lists/partial").mkdir(parents=True)
        options = (
            f"-oDir::Etc::SourceList={work}/sources.list",
            "-oDir::Etc::SourceParts=-",
            f"-oDir::State::Lists={work}/lists",
            "-oDir::State::status=/dev/null",
            f"-oDir::Cache={work}",
            "-oAcquire::Languages=none",
        )
        download(["apt-get", "update", "--error-on=any", *options], work)
        download(["apt-get", "download", *PACKAGES, *options], work)
        for package in work.glob("*.deb"):
            run(["dpkg-deb", "--extract", str(package), str(place)], work)


def _debians_mirror() -> str:
    """Return the mirror from which the system gets Debian's packages."""
    require("apt-get")
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    mirrors = subprocess.run(query, capture_output=True, text=True, check=True).stdout.split()
    if not mirrors:
        raise Missing("apt has no lists of Debian: run `apt-get update`, or set ERAFT_SIDEKIQ_*")
    return mirrors[0]


def _install_ruby(_: Path, place: Path) -> None:
    channel = ("--override-channels", "--channel", "conda-forge")
    prefix = ("--prefix", str(place / "prefix"))
    download(["micromamba", "create", "--yes", "--quiet", *prefix, *channel, RUBY], place)
