#!/usr/bin/env bash
# Runs the tests in which a version of Python can make a difference: those of the compiled modules,
# of sockets, processes and the command line. The others take time and found nothing.
# Then it runs the demo from the wheel.
# Usage: ci/newest.sh DIRECTORY, after ci/newest_build.sh has filled that
set -euo pipefail
cd "$1/source"

make test test-ci test-system ARGS="--loadscope-reorder tests/hot tests/host tests/examples tests/net \
    tests/cli/test_usage.py tests/tools/supervisor/lifecycle/test_processes.py tests/tools/settings/test_node_settings.py"
PYTHON=$PWD/.venv/bin/python ci/installed.sh dist
