#!/usr/bin/env bash
# The checks of a release that take too long for every change; ci/run.sh has the others.
# Usage: ci/release_check.sh [--fresh | --status] [STEP...], all steps by default.
# A step runs only if it has no valid result: see docs/internals/testing.md.
source "$(dirname "$0")/common.sh"
source ci/steps.sh
source ci/needs.sh
results=ci/results
logs=build/release-check

# Go's own installer puts it here. The tests of go-redis need it.
PATH=$PATH:/usr/local/go/bin
# The flags of the calling make must not reach the steps. With -i, for example, all would pass.
unset MAKEFLAGS

steps=(system timed counts pure seeds clients restless bullmq servers lowest newest containers moves operator drain spec mutations sanitize fuzz)

downloading="system clients restless servers lowest newest containers moves drain fuzz"

needs=(
    [system]="disk root loop tun btrfs micromamba"
    [timed]="disk root"
    [counts]=""
    [pure]="root"
    [seeds]=""
    [clients]="disk root loop micromamba go npm maven history"
    [restless]="disk root"
    [bullmq]="disk root bullmq"
    [servers]="disk micromamba"
    [lowest]=""
    [newest]="disk root newest_python"
    [containers]="disk root micromamba"
    [moves]="disk root loop go npm"
    [operator]="disk root history"
    [drain]="disk root memory"
    [spec]=""
    [mutations]=""
    [sanitize]="disk gcc"
    [fuzz]="disk gcc"
)

# Add to a step's entry only what you have shown that it cannot read. Mind that tests run the manual's
# recipes, that pytest imports every test file, and that eraft's package has links into deploy/.
BULLMQ=ERAFT_BULLMQ_SOURCE
NOTES="CHANGELOG.md CONTRIBUTING.md"
INTERNALS="$NOTES docs/internals"
MANUAL="$NOTES README.md docs"
# Only pytest reads these. tests/test_imports.py checks that nothing imports a test.
TESTS="tests/test_*.py tests/*/test_*.py tests/sim/mutations"
# The files that a new run of the benchmarks rewrites, apart from benchmarks.md.
FIGURES="README.md docs/figures bench/counts/recorded.toml"
# Each library's suite reads its own file. Otherwise only tests of the main suite read these.
EXCUSES=tests/clients/suites/excuses

unread=(
    [system]="$BULLMQ $INTERNALS $EXCUSES"
    [timed]="$BULLMQ $INTERNALS $EXCUSES"
    [counts]="$BULLMQ $MANUAL $TESTS $EXCUSES"
    [pure]="$BULLMQ"
    [seeds]="$BULLMQ $MANUAL $TESTS $FIGURES $EXCUSES"
    [clients]="$BULLMQ $NOTES docs/internals/[!b]* $EXCUSES" # a test compares a table with benchmarks.md
    [restless]="$BULLMQ $INTERNALS $TESTS $FIGURES $EXCUSES/bullmq.toml"
    [bullmq]="$INTERNALS $TESTS $FIGURES $EXCUSES/[!b]*"
    [servers]="$BULLMQ"
    [lowest]="$BULLMQ $INTERNALS $FIGURES $EXCUSES"
    [newest]="$BULLMQ"
    [containers]="$BULLMQ $INTERNALS"
    [moves]="$BULLMQ $INTERNALS $TESTS $FIGURES $EXCUSES"
    [operator]="$BULLMQ $INTERNALS $TESTS $FIGURES $EXCUSES"
    [drain]="$BULLMQ $INTERNALS $TESTS $FIGURES $EXCUSES"
    [spec]="$BULLMQ *.md bench deploy eraft examples $TESTS $FIGURES $EXCUSES"
    [mutations]="$BULLMQ $MANUAL $FIGURES $EXCUSES" # its copies of the tree have no manual
    [sanitize]="$BULLMQ $INTERNALS $FIGURES $EXCUSES"
    [fuzz]="$BULLMQ $INTERNALS $TESTS $FIGURES $EXCUSES"
)

# Get the machine ready for these steps, so that none of them fails after hours for lack of a tool.
prepare() {
    local name
    check_needs "$@"
    step "tools from Debian" install_tools "$BUILD_TOOLS" "$TEST_TOOLS" "$RELEASE_TOOLS"
    step build make build
    for name; do
        if declare -F "prepare_$name" >/dev/null; then "prepare_$name"; fi
    done
}

prepare_system() { install_newer_servers; }

prepare_servers() { install_newer_servers; }

install_newer_servers() {
    [ -e "$work/servers" ] || step "servers from conda-forge" ci/newer_servers.sh "$work/servers"
}

prepare_containers() {
    step "Kubernetes from conda-forge" \
        micromamba create --yes --quiet --prefix "$work/kubernetes" --override-channels --channel conda-forge \
        etcd kubernetes-server kubernetes-client kubernetes-helm docker-compose
}

prepare_counts() {
    .venv/bin/python - <<'END' || fail "no step has started. Is .venv of another Python? Then remove it."
import sys

from bench.counts import record
from eraft.errors import ConfigError

try:
    record.Record.read(record.FILE).check_toolchain(record.toolchain())
except ConfigError as error:
    sys.exit(str(error))
END
}

prepare_timed() { ask_for_idle timed; }

prepare_restless() { ask_for_idle restless; }

prepare_bullmq() {
    ask_for_idle bullmq
    [ -n "${ERAFT_BULLMQ_SOURCE:-}" ] ||
        echo "warning: ERAFT_BULLMQ_SOURCE names no checkout, so the step bullmq will skip BullMQ's suite"
}

ask_for_idle() { echo "note: the step $1 needs an idle machine; the load is $(cut -d ' ' -f 1 /proc/loadavg)"; }

use_newer_servers() { export ERAFT_NEWER_SERVERS=$work/servers; }

check_system() { use_newer_servers; make test-system; }

check_timed() { make test-timed; }

check_counts() { make bench-counts ARGS=--check; }

check_pure() {
    # These files test compiled code, which does not take the objects of the Python twins. The last
    # test expects more turns than pure Python takes.
    local compiled=(
        tests/hot/kv/test_apply.py tests/shardkv/test_{collection_handlers,cursor_view,ticket_handlers}.py
        tests/node/clients/test_many_keys.py::test_a_write_of_many_keys_is_atomic_over_several_turns
    )
    ERAFT_IMPL=python make check ARGS="${compiled[*]/#/--deselect=}"
    ERAFT_IMPL=python make test-ci ARGS=tests/node/clients/test_errors_end_connections.py
}

check_seeds() { make sim SEEDS=180; }

check_clients() { make test-clients; }

check_restless() {
    local suite status=0
    for suite in redis-py rq celery; do
        .venv/bin/python -m tests.clients.suites "$suite" || status=1
    done
    return "$status"
}

# BullMQ's suite has the most tests that a delay can fail. As a step of its own, it is repeated alone.
check_bullmq() { .venv/bin/python -m tests.clients.suites bullmq; }

check_servers() {
    use_newer_servers
    make test test-ci test-system \
        ARGS="tests/shardkv/commands tests/shardkv/test_notifications.py tests/docs tests/cluster/test_archive.py"
}

check_lowest() { ci/lowest.sh; }

check_newest() {
    make dist ARGS=--sdist >/dev/null
    ci/newest_build.sh dist/*.tar.gz "$work/newest"
    ci/newest.sh "$work/newest"
}

check_containers() {
    .venv/bin/python -m tests.containers.image
    PATH=$PATH:$work/kubernetes/bin make test-containers
}

check_moves() { make chaos ARGS="moves --seconds 20"; }

check_operator() { make chaos ARGS="operator --steps 20"; }

check_drain() {
    make chaos ARGS="drain --tmpfs --mib 1024 --tool stream --job-bytes 4096"
    make chaos ARGS="drain --tmpfs --mib 1024 --tool list celery --job-bytes 9000000"
}

check_spec() { make spec ARGS=--quick; }

check_mutations() { make mutations ARGS=--check; }

check_sanitize() { make sanitize; }

check_fuzz() { make fuzz MINUTES=10; }

main "$@"
