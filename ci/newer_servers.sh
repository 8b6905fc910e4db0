#!/usr/bin/env bash
# Install the servers with which tests compare what came after Redis 7.0, and an S3 server.
# Usage: ci/newer_servers.sh DIR; then give the tests ERAFT_NEWER_SERVERS=DIR.
set -euo pipefail

while read -r name package; do
    micromamba create --yes --quiet --prefix "$1/$name" --override-channels --channel conda-forge "$package" </dev/null
done <<END
7.4 redis-server=7.4
8.8 redis-server=8.8
valkey valkey-server=9.1
seaweedfs seaweedfs=4.18
END
