#!/usr/bin/env bash
# Builds eraft with the newest Python that it supports, in an environment outside the checkout, and
# runs the tests in which a version of Python can make a difference: those of the compiled modules,
# of sockets, processes and the command line, and the demo. The others take time and found nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
version=3.14 # also in pyproject.toml and README.md

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if command -v "python$version" >/dev/null; then
    python=$(command -v "python$version")
elif command -v micromamba >/dev/null; then
    micromamba create --yes --quiet --prefix "$work/python" \
        --override-channels --channel conda-forge "python=$version"
    python=$work/python/bin/python
else
    echo "ci/newest.sh: install python$version with headers and venv, or micromamba" >&2
    exit 1
fi
"$python" --version

run() { make "$@" PYTHON="$python" VENV="$work/venv"; }

find eraft -name '*.c' -delete # so that Cython runs with this Python too
ERAFT_OPTIMIZE=0 run build
run test ARGS="--loadscope-reorder tests/hot tests/host tests/examples tests/net \
    tests/cli/test_usage.py tests/cli/lifecycle/test_processes.py tests/cli/test_node_settings.py"
run demo
