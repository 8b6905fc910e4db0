#!/usr/bin/env bash
# The checks of every change, from a fresh clone: with the system's Python, as the readers of the
# README have it. ci/release_check.sh has all others.
source "$(dirname "$0")/common.sh"

step "tools from Debian" install_tools
make clean # a fresh clone has nothing of an earlier build
step build make build
step manual make docs
begin lint make lint
begin simulation make sim SEEDS=90
step tests make test
step "real faults" make chaos ARGS="run --seconds 45"
step demo make demo
step "the rest of the linters" finish lint
step "the rest of the simulation" finish simulation
