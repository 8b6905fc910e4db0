#!/usr/bin/env bash
# Installs the wheel into an empty environment, and runs a one-node cluster and the demo from there.
# Usage: ci/installed.sh DIST
set -euo pipefail
dist=$(realpath "$1")
work=$(mktemp -d)
eraft=""
cleanup() {
    if [ -n "$eraft" ]; then "$eraft" cluster stop --dir "$work/cluster" || true; fi
    rm -rf "$work"
}
trap cleanup EXIT
cd "$work" # not the checkout: nothing may come from there

"${PYTHON:-python3}" -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check "$dist"/*manylinux*.whl
eraft=$work/venv/bin/eraft
"$eraft" --version
"$eraft" learn --text buckets
"$eraft" deploy-file eraft.service | grep ExecStart
"$eraft" celery-file | grep "def configure"
"$eraft" sidekiq-fetch | grep "class Fetch"
ERAFT_IMPL=cython "$eraft" cluster start --dir "$work/cluster" --nodes 1 --groups 1 --replicas 1
"$eraft" cluster status --dir "$work/cluster"
"$eraft" cluster stop --dir "$work/cluster"
eraft=""
ERAFT_IMPL=cython venv/bin/eraft demo
