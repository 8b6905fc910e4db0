# The environment and the functions of ci/run.sh and ci/release_check.sh, which source this file.
set -euo pipefail
cd "$(dirname "$0")/.."

times=""

# Run a command, print how long it took, and add that to $times.  Usage: step NAME COMMAND...
step() {
    local began=$SECONDS
    printf '\n== %s\n' "$1"
    "${@:2}"
    printf '== %s took %d s, %d s in all\n' "$1" $((SECONDS - began)) "$SECONDS"
    times+=$(printf '%5d s  %s' $((SECONDS - began)) "$1")$'\n'
}

fail() { echo "$0: $*" >&2 && exit 1; }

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
    (renice -n 19 -p $BASHPID >/dev/null && "${@:2}") </dev/null >"$work/$1.log" 2>&1 &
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

# Commands or files, each with the Debian package that has it.
BUILD_TOOLS="cc:gcc make:make $PYTHON:python3"
TEST_TOOLS="redis-server:redis-server redis-benchmark:redis-tools sidekiq:ruby-sidekiq curl:curl
    ip:iproute2 nft:nftables strace:strace nsenter:util-linux mkfs.ext4:e2fsprogs"
RELEASE_TOOLS="systemd-nspawn:systemd-container mkfs.btrfs:btrfs-progs spin:spin valgrind:valgrind
    prometheus:prometheus promtool:prometheus prometheus-redis-exporter:prometheus-redis-exporter
    haproxy:haproxy chromium:chromium buildah:buildah debootstrap:debootstrap bwrap:bubblewrap
    php:php-cli /usr/share/doc/php-redis:php-redis /usr/share/php/Illuminate:php-laravel-framework
    /usr/share/php/Symfony/Component/Cache:php-symfony-cache systemd-analyze:systemd openssl:openssl git:git"

# Print the Debian packages of these tools, and of Python's parts, that are missing.
missing() {
    local tool
    for tool in $*; do
        command -v "${tool%:*}" >/dev/null || [[ $tool = /* && -e ${tool%:*} ]] || echo "${tool#*:}"
    done
    "$PYTHON" -c 'import ensurepip' 2>/dev/null || echo python3-venv
    "$PYTHON" -c 'import os, sysconfig; os.stat(sysconfig.get_path("include") + "/Python.h")' \
        2>/dev/null || echo python3-dev
}

install_tools() {
    mapfile -t packages < <(missing "$@" | sort -u)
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
}
