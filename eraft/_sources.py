"""The sources that Cython compiles, and their digest for the build stamp.

setup.py compiles the `sources`, and stores their `digest` in `_core/stamp`. At each start,
`_impl.py` computes the digest again, and refuses a build that is outdated. setup.py runs this file
before eraft is installed, so it imports nothing of eraft.
"""

import os
from pathlib import Path
from typing import Final
from zlib import crc32

PACKAGE: Final = Path(__file__).parent


def sources() -> list[Path]:
    """Return all files that go into the compiled modules."""
    found = []
    # Each start of eraft runs this loop, so it uses `os.walk`, which is faster than `rglob`.
    for folder, folders, names in os.walk(PACKAGE):
        folders[:] = {*folders} - {"__pycache__"}
        for name in names:
            stem, _, suffix = name.rpartition(".")
            # A Python file is compiled where it stands if a `.pxd` has its C types.
            if suffix in ("pxd", "pyx", "h") or (suffix == "py" and f"{stem}.pxd" in names):
                found.append(Path(folder, name))
    return sorted(found)


def digest() -> int:
    """Return the CRC-32 of the names and contents of the sources."""
    crc = 0
    for path in sources():
        crc = crc32(path.read_bytes(), crc32(bytes(path.relative_to(PACKAGE)), crc))
    return crc
