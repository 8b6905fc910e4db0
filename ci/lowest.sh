#!/usr/bin/env bash
# Runs a short suite with the lowest version of each dependency that pyproject.toml allows.
# Those versions shadow the ones in .venv, so nothing is compiled again.
# Usage: ci/lowest.sh [ARGUMENTS OF PYTEST], after `make build`
set -euo pipefail
cd "$(dirname "$0")/.."
python=.venv/bin/python

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

"$python" - >"$work/lowest.txt" <<'END'
import sys
import tomllib
from pathlib import Path

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

project = tomllib.loads(Path("pyproject.toml").read_text())["project"]
for text in project["dependencies"]:
    requirement = Requirement(text)
    bounds = [it.version for it in requirement.specifier if it.operator == ">="]
    if len(bounds) != 1:
        sys.exit(f"ci/lowest.sh: {text} needs one lower bound (>=)")
    requirement.specifier = SpecifierSet(f"=={bounds[0]}")
    print(requirement)
END
cat "$work/lowest.txt"
"$python" -m pip install --quiet --disable-pip-version-check --only-binary :all: --no-compile \
    --target "$work/packages" --requirement "$work/lowest.txt"

# Each dependency has a part of the suite that uses it.
suite=(
    tests/test_schema.py tests/storage/test_items.py                   # orjson
    tests/storage/test_rocksdb_settings.py tests/storage/test_rows.py  # rocksdict
    tests/cli/test_certs_command.py tests/net/tls                      # cryptography
    tests/net/http                                                     # h11, prometheus-client
    tests/objects                                                      # msgpack
    tests/net/peers/test_links.py                                      # uvloop
    tests/compat/test_archives.py                                      # backports.zstd
    tests/scripting/test_lua.py                                        # lupa
    tests/clients/test_exactly_once.py                                 # redis, with a real cluster
)
[ $# -gt 0 ] || set -- "${suite[@]}"
PYTHONPATH=$work/packages "$python" -m pytest -q "$@"
