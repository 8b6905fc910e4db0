#!/usr/bin/env bash
# Makes a wheel from the sdist, with the newest Python that eraft supports. This one build shows
# that the sdist is complete, and its compiled modules also serve the tests of ci/newest.sh.
# Usage: ci/newest_build.sh SDIST DIRECTORY, after `make dist ARGS=--sdist`
set -euo pipefail
version=3.14 # also in pyproject.toml and README.md

mkdir -p "$2/source"
work=$(realpath "$2")
tar -xzf "$1" --strip-components 1 -C "$work/source"
cd "$work/source"
if find eraft -name '*.c' | grep .; then
    echo "ci/newest_build.sh: the sdist contains generated C files" >&2
    exit 1
fi

if command -v "python$version" >/dev/null; then
    python=$(command -v "python$version")
elif command -v micromamba >/dev/null; then
    micromamba create --yes --quiet --prefix "$work/python" \
        --override-channels --channel conda-forge "python=$version"
    python=$work/python/bin/python
else
    echo "ci/newest_build.sh: install python$version with headers and venv, or micromamba" >&2
    exit 1
fi
"$python" --version

export ERAFT_OPTIMIZE=0 PYTHON=$python
ERAFT_IMPL=python make dist ARGS=--wheel # the wheel compiles, as for `pip install`
make build                               # only copies its modules into place
