#!/usr/bin/env bash
# Everything that must hold before a change is merged, from a fresh clone: with the system's Python,
# as the readers of the README have it, and a part of it with the newest Python that eraft supports.
set -euo pipefail
cd "$(dirname "$0")/.."

step() { printf '\n== %s (%ss)\n' "$*" "$SECONDS"; }

fail() { echo "ci/run.sh: $*" >&2 && exit 1; }

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

# Nothing of an activated environment, of pyenv or of conda may take part.
unset VIRTUAL_ENV "${!PYTHON@}" "${!PYENV@}" "${!CONDA@}"
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export PYTHON=/usr/bin/python3
export PIP_COMPILE=0 # most files of the packages are never imported

work=$(mktemp -d)
declare -A jobs=()
clean_up() {
    for job in "${jobs[@]}"; do kill -- "-$job" 2>/dev/null || true; done
    rm -rf "$work"
}
trap clean_up EXIT

# Start a job that depends on no real time. It takes only the processor time that the steps leave,
# whose processes often wait.  Usage: begin NAME COMMAND...
begin() {
    set -m # gives it a process group of its own
    nice -n 19 "${@:2}" </dev/null >"$work/$1.log" 2>&1 &
    jobs[$1]=$!
    set +m
}

# Wait for the job with this name, and show its output.
finish() {
    local status=0
    wait "${jobs[$1]}" || status=$?
    unset "jobs[$1]"
    cat "$work/$1.log"
    [ "$status" = 0 ] || fail "$1 has failed"
}

# Print the Debian packages of all commands and files that are missing.
missing() {
    local command package
    while read -r command package; do
        command -v "$command" >/dev/null || echo "$package"
    done <<END
cc gcc
make make
$PYTHON python3
redis-server redis-server
redis-benchmark redis-tools
sidekiq ruby-sidekiq
curl curl
ip iproute2
nft nftables
strace strace
nsenter util-linux
systemd-nspawn systemd-container
mkfs.ext4 e2fsprogs
mkfs.btrfs btrfs-progs
spin spin
prometheus prometheus
promtool prometheus
chromium chromium
buildah buildah
debootstrap debootstrap
bwrap bubblewrap
END
    "$PYTHON" -c 'import ensurepip' 2>/dev/null || echo python3-venv
    "$PYTHON" -c 'import os, sysconfig; os.stat(sysconfig.get_path("include") + "/Python.h")' \
        2>/dev/null || echo python3-dev
}

step "what the tests need from Debian"
mapfile -t packages < <(missing | sort -u)
if [ "${#packages[@]}" -gt 0 ]; then
    echo "missing: ${packages[*]}"
    command -v apt-get >/dev/null || fail "install them: there is no apt-get here"
    as_root apt-get update -qq
    as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq --no-install-recommends "${packages[@]}"
    # Debian starts these servers when it installs them; only policy-rc.d would prevent that.
    for server in redis-server prometheus; do
        [[ " ${packages[*]} " != *" $server "* ]] || as_root service "$server" stop || true
    done
fi
"$PYTHON" --version
redis-server --version

step build
make clean # a fresh clone has nothing of an earlier build
begin spec make spec ARGS=--quick
make build
make dist ARGS=--sdist >/dev/null
begin newest-build ci/newest_build.sh dist/*.tar.gz "$work/newest"
begin image .venv/bin/python -m tests.containers.image

simulate() {
    step simulation
    make sim SEEDS=90
    step planted bugs
    .venv/bin/python -m tests.sim.mutate --check
    step "end of the simulations"
}
export -f step simulate
begin simulation bash -euo pipefail -c simulate

step lint: ruff, mypy, cython-lint
make lint

step tests
make test test-clients

step "the lowest versions of the dependencies"
ci/lowest.sh

step real faults, about 1 minute
make chaos ARGS="run --seconds 45"

step buckets that move under real faults, about 1 minute
make chaos ARGS="moves --seconds 20"

step demo
make demo

step "the image, which began after the build; then Compose and the Helm chart with it"
finish image
micromamba create --yes --quiet --prefix "$work/kubernetes" --override-channels --channel conda-forge \
    etcd kubernetes-server kubernetes-client kubernetes-helm docker-compose
PATH=$PATH:$work/kubernetes/bin make test-containers

step "the newest Python: its build from the sdist, which began after the other build"
finish newest-build

step "the newest Python: tests, and the demo from the wheel in an empty environment"
ci/newest.sh "$work/newest"

step "the protocols of moves and of the relay, with planted bugs, which began before the build"
finish spec

step "simulations, which began after the build"
finish simulation

step done
