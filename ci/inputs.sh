# The inputs of a step, which decide for how long its result is valid. ci/steps.sh sources this file.
#
# Everything is an input unless the step disowns it. So a forgotten entry costs a needless run, and
# never lets an old result stand for new code.

# By step: the files that it certainly does not read, as patterns of git, and such variables.
declare -A unread=()

# These variables change what the tests do, so a run with one of them says nothing about one without.
SETTINGS='^(ERAFT_.*|PYTEST_.*|ARGS|SEEDS|FIRST|MINUTES|CC|CFLAGS|LDFLAGS)$'
# These only keep simultaneous runs apart.
PORT_SETTINGS="ERAFT_PORTS ERAFT_TEST_PORTS"

# Print the names of a step's files, whether or not they are committed, each with a zero byte at its end.
# Only the project's own .gitignore files count, because a user's patterns could hide a source file.
input_files() {
    local patterns
    read -ra patterns <<<"$results ${unread[$1]:-}"
    git ls-files -z --cached --others --exclude-per-directory=.gitignore -- . "${patterns[@]/#/:!}"
}

# Print each input of a step in a line: a digest, a tab, and its name.
list_inputs() {
    list_files "$1" || return
    list_settings "$1"
    declare -f "check_$1" | digest "the definition of the step"
    { "${PYTHON:-python3}" -VV; .venv/bin/python -VV; } 2>/dev/null | digest "the version of Python" || true
    cc --version 2>/dev/null | digest "the version of the C compiler" || true
}

# With an index of its own, git takes the contents and the modes from the work tree, and stores nothing.
list_files() (
    scratch=$(mktemp -d) || exit
    trap 'rm -rf "$scratch"' EXIT
    input_files "$1" >"$scratch/names" || exit
    export GIT_INDEX_FILE=$scratch/index
    git update-index --add --remove --info-only -z --stdin <"$scratch/names" && git ls-files --stage
)

list_settings() {
    local name
    for name in $(compgen -e); do
        if [[ $name =~ $SETTINGS && " $PORT_SETTINGS ${unread[$1]:-} " != *" $name "* ]]; then
            digest "the variable $name" <<<"${!name}"
        fi
    done
}

digest() { printf '%s\t%s\n' "$(sha256sum)" "$1"; }

# Print when each file of a step was last written. This reveals a change that has been undone since.
list_write_times() {
    # stat fails at a file that git knows and the work tree lacks.
    input_files "$1" | sort -zu | xargs -0 stat --printf '%y\t%n\n' -- 2>/dev/null || true
}

# Print the first input in which two lists differ, and how many more there are. Print nothing if they agree.
name_changes() {
    local names
    [ "$1" != "$2" ] || return 0
    mapfile -t names < <(diff <(echo "$1") <(echo "$2") | sed -n 's/.*\t//p' | LC_ALL=C sort -u)
    printf '%s' "${names[0]:-an input}"
    [ "${#names[@]}" -le 1 ] || printf ' and %d more' $((${#names[@]} - 1))
}
