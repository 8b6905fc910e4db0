"""The C headers of `_core` do not depend on each other, except on two basic ones."""

import re
import shutil
import subprocess
import sysconfig
from pathlib import Path

import pytest

from eraft._sources import PACKAGE

BASIC = {"checksum.h", "lua_api.h"}

pytestmark = pytest.mark.parametrize(
    "header", sorted(PACKAGE.glob("_core/**/*.h")), ids=lambda it: it.name
)


def test_a_header_includes_only_basic_ones(header: Path) -> None:
    included = {Path(it).name for it in re.findall(r'#include "(.*)"', header.read_text())}
    assert included <= (set() if header.name in BASIC else BASIC)


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("gcc"), reason="needs gcc")
def test_a_header_needs_nothing_from_the_file_that_includes_it(header: Path) -> None:
    """The compiler warns of a function that is called, but undeclared or only declared."""
    flags = ("-S", "-o", "-", "-Werror", "-I", sysconfig.get_path("include"))
    subprocess.run(["gcc", *flags, "-x", "c", header], stdout=subprocess.DEVNULL, check=True)
