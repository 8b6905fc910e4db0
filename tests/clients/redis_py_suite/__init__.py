"""Runs files of redis-py's own tests against a node."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

from tests.clients.library import install_packages

HERE = Path(__file__).parent
MARKS = "not (onlycluster or redismod or replica or ssl or cp_integration)"
"""Leaves out the tests that need other servers."""


def failures(source: Path, address: str, file: str, report: Path) -> dict[str, str]:
    """Run a file. Return for each test that was not skipped why it has failed, "" if it has not.

    `source` is the unpacked source distribution of redis-py.
    """
    paths = os.pathsep.join((str(HERE), install_packages(HERE.name)))
    flags = ("-q", "-p", "one_server", "-m", MARKS, "--tb=line", f"--junitxml={report}")
    urls = (f"--{name}=redis://{address}/0" for name in ("redis-url", "redis-mod-url"))
    result = subprocess.run(
        [sys.executable, "-m", "pytest", f"tests/{file}.py", *flags, *urls],
        cwd=source,
        env=os.environ | {"PYTHONPATH": paths},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode in (0, 1), result.stdout + result.stderr
    found: dict[str, str] = {}
    for case in ElementTree.parse(report).iter("testcase"):
        if case.find("skipped") is None:
            name = case.attrib["name"].partition("[")[0]
            whys = (it.attrib["message"] for it in case if it.tag in ("failure", "error"))
            found[name] = found.get(name) or next(whys, "")
    return found
