# Steps that go on after a failure, and whose results outlast the run. ci/release_check.sh sources this
# file. The step NAME is the function check_NAME, and the directory $results has its log and its result.

current_commit() { git describe --always --dirty 2>/dev/null || echo unknown; }

# Run a step, and record its result, its seconds, and the commit that it has checked.
record_step() {
    local began=$SECONDS result=passed commit
    commit=$(current_commit)
    printf '\n== %s\n' "$1"
    echo "interrupted 0 $commit" >"$results/$1"
    set +e # not `||`, behind which a failed command would not end the step
    # With this variable, pytest fails at a skip that tests/allowed_skips.toml lacks for the step.
    (set -e && export ERAFT_RELEASE_STEP=$1 && "check_$1") 2>&1 | tee "$results/$1.log"
    [ "${PIPESTATUS[0]}" = 0 ] || result=FAILED
    set -e
    echo "$result $((SECONDS - began)) $commit" >"$results/$1"
}

# A result of another commit says nothing about this one.
has_passed() { [ "$(cut -d ' ' -f 1,3 "$results/$1" 2>/dev/null)" = "passed $(current_commit)" ]; }

# Print the table of these steps.
print_results() {
    local name result seconds commit
    printf '\n%-12s %-12s %8s  %s\n' step result seconds commit
    for name; do
        result="not run" seconds="" commit=""
        [ ! -e "$results/$name" ] || read -r result seconds commit <"$results/$name"
        printf '%-12s %-12s %8s  %s\n' "$name" "$result" "$seconds" "$commit"
    done
}

# Run steps, print their table, and fail unless all have passed.
# Usage: run_steps [--resume] NAME...    With --resume, the steps that this commit has passed do not run again.
run_steps() {
    local name
    mkdir -p "$results"
    if [ "$1" = --resume ]; then shift; else (cd "$results" && rm -f -- "$@"); fi
    local all=("$@")
    trap 'print_results "${all[@]}"; exit 130' INT TERM
    for name; do has_passed "$name" || record_step "$name"; done
    print_results "$@"
    for name; do
        has_passed "$name" && continue
        echo "The logs are in $results. RESUME=1 repeats the steps that $(current_commit) has not passed."
        return 1
    done
}
