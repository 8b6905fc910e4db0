#!/usr/bin/env bash
# The checks of a release that take too long for every change; ci/run.sh has the others.
# Usage: ci/release_check.sh [--resume] [STEP...], all steps by default: see docs/internals/testing.md.
source "$(dirname "$0")/common.sh"
source ci/steps.sh
results=build/release-check

# Go's own installer puts it here. The tests of go-redis need it.
PATH=$PATH:/usr/local/go/bin

steps=(system timed counts pure seeds clients restless servers lowest newest containers moves operator drain spec mutations sanitize fuzz)

# Install the servers once for all steps, and let the tests of this step find them.
use_newer_servers() {
    export ERAFT_NEWER_SERVERS=$work/servers
    [ ! -e "$ERAFT_NEWER_SERVERS/complete" ] || return 0
    ci/newer_servers.sh "$ERAFT_NEWER_SERVERS"
    touch "$ERAFT_NEWER_SERVERS/complete"
}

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

check_restless() { .venv/bin/python -m tests.clients.suites; }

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
    micromamba create --yes --quiet --prefix "$work/kubernetes" --override-channels --channel conda-forge \
        etcd kubernetes-server kubernetes-client kubernetes-helm docker-compose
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

options=()
[ "${1:-}" != --resume ] || { options=(--resume) && shift; }
[ $# -gt 0 ] || set -- "${steps[@]}"
for name; do
    declare -F "check_$name" >/dev/null || fail "there is no step '$name', only: ${steps[*]}"
done
step "tools from Debian" install_tools "$BUILD_TOOLS" "$TEST_TOOLS" "$RELEASE_TOOLS"
step build make build
run_steps "${options[@]}" "$@"
