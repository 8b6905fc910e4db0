#!/usr/bin/env bash
# The checks of every change, from a fresh clone: with the system's Python, as the readers of the
# README have it. ci/release_check.sh has all others.
source "$(dirname "$0")/common.sh"

step "compiler from Debian" install_tools "$BUILD_TOOLS"
make clean # a fresh clone has nothing of an earlier build
begin tools install_tools "$TEST_TOOLS"
step build make build
step "tools from Debian" finish tools
begin lint make lint
begin manual make docs
begin simulation make sim SEEDS=21
step "make test" make test
step "make test-ci" make test-ci
# `make test-system` has the blocking pops, and the other kinds of changes.
step "restless cluster" make test \
    ARGS="--restless=leaders --ignore=tests/node/tickets --times=build/test-times/restless.tsv"
step "real faults" make chaos ARGS="run --seconds 45"
step demo make demo
step "the rest of the linters" finish lint
step "the rest of the manual" finish manual
step "the rest of the simulation" finish simulation
printf '\n%s' "$times"
