# What the steps need of a machine, and the release check cannot install. ci/release_check.sh sources
# this file. The need NAME is the function lacks_NAME, which prints what is missing, or nothing.

# By step: the names of its needs.
declare -A needs=()

FREE_DISK_GIB=10
FREE_MEMORY_GIB=4 # the step `drain` fills three disks of 1 GiB in memory

# Name everything that these steps lack, with the steps that need it. Exit if there is any such thing.
check_needs() {
    local name need text is_ready=true
    local -A needed_by=()
    for name; do
        for need in ${needs[$name]:-}; do needed_by[$need]+=" $name"; done
    done
    for need in $(printf '%s\n' "${!needed_by[@]}" | sort); do
        text=$("lacks_$need")
        [ -n "$text" ] || continue
        printf 'missing: %s\n    for the steps:%s\n' "$text" "${needed_by[$need]}" >&2
        is_ready=false
    done
    $is_ready || fail "no step has started. Provide what is missing, or choose other steps with STEPS=..."
}

has() { command -v "$1" >/dev/null; }

# Usage: is_at_least LOWEST COMMAND...    The first number with a dot in the output is the version.
is_at_least() {
    local output
    output=$("${@:2}" 2>/dev/null) || return
    [[ $output =~ [0-9]+\.[0-9.]+ ]] && printf '%s\n' "$1" "${BASH_REMATCH[0]}" | sort --version-sort -C
}

lacks_root() {
    if [ "$(id -u)" != 0 ]; then
        echo "root"
    elif ! unshare --mount --net true 2>/dev/null; then
        echo "the right to create namespaces, which root lacks in an unprivileged container"
    fi
}

lacks_loop() { [ -e /dev/loop-control ] || echo "loop devices (/dev/loop-control)"; }

lacks_tun() { [ -e /dev/net/tun ] || echo "the device /dev/net/tun"; }

lacks_btrfs() {
    grep -qw btrfs /proc/filesystems || modprobe --dry-run btrfs 2>/dev/null || echo "a kernel with btrfs"
}

lacks_micromamba() { has micromamba || echo "micromamba, in /usr/local/bin or /usr/bin"; }

lacks_newest_python() { has python3.14 || has micromamba || echo "python3.14, or micromamba to install it"; }

# From this version on, go gets the toolchain that a go.mod asks for.
lacks_go() { is_at_least 1.21 go version || echo "go 1.21 or later, in /usr/local/go or /usr/bin"; }

lacks_npm() {
    has npm && is_at_least 20 node --version || echo "npm and Node.js 20 or later, in /usr/local/bin or /usr/bin"
}

lacks_maven() { has mvn && has javac || echo "Maven and a JDK: apt-get install maven default-jdk-headless"; }

# A machine without any compiler gets Debian's.
lacks_gcc() { ! has cc || is_at_least 12 cc -dumpfullversion || echo "GCC 12 or later, as cc"; }

# Each recorded release is named after its commit. The record `next` is of the coming release.
lacks_history() {
    local record commit
    for record in tests/compat/releases/[0-9a-f]*.jsonl; do
        commit=$(basename "$record" .jsonl)
        if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
            echo "the git history with the release $commit: git fetch --unshallow"
            return
        fi
    done
}

# BullMQ's suite is optional, as tests/allowed_skips.toml says. But a checkout that is named has to work.
lacks_bullmq() {
    local source=${ERAFT_BULLMQ_SOURCE:-}
    [ -n "$source" ] || return 0
    # The tests of BullMQ's child processes start the compiled files.
    [ -x "$source/node_modules/.bin/vitest" ] && [ -e "$source/dist/cjs/classes/main.js" ] ||
        echo "a built BullMQ in ERAFT_BULLMQ_SOURCE: run \`yarn install && yarn build\` there"
}

lacks_disk() {
    local directory free_gib
    for directory in "$PWD" "${TMPDIR:-/tmp}" ~; do
        free_gib=$(($(stat --file-system --format '%a * %S' "$directory") >> 30))
        if ((free_gib < FREE_DISK_GIB)); then
            echo "$FREE_DISK_GIB GiB of free disk space in $directory, which has $free_gib GiB"
        fi
    done
}

lacks_memory() {
    local free_gib
    free_gib=$(($(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo) >> 20))
    ((free_gib >= FREE_MEMORY_GIB)) || echo "$FREE_MEMORY_GIB GiB of free memory, of which there are $free_gib GiB"
}
