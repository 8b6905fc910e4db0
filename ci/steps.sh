# Steps that go on after a failure, and whose results outlast the run. ci/release_check.sh sources this
# file. The step NAME is the function check_NAME. In the directory $results, the file NAME has its result,
# NAME.log has its output, and NAME.inputs lists what it has checked.
source "$(dirname "${BASH_SOURCE[0]}")/inputs.sh"

# The steps that download packages. A registry changes without any commit, so their results expire.
downloading=""
DOWNLOADS_VALID_DAYS=7

current_commit() { git describe --always --dirty 2>/dev/null || echo unknown; }

# Run a step, and record its result, its seconds, the commit and the time at which it began, and a remark.
record_step() {
    local began=$EPOCHSECONDS result=passed commit inputs times changes remark=""
    commit=$(current_commit)
    printf '\n== %s\n' "$1"
    echo "interrupted 0 $commit $began" >"$results/$1"
    times=$(list_write_times "$1")
    list_inputs "$1" >"$results/$1.inputs"
    inputs=$(<"$results/$1.inputs")
    set +e # not `||`, behind which a failed command would not end the step
    # With this variable, pytest fails at a skip that tests/allowed_skips.toml lacks for the step.
    (set -e && export ERAFT_RELEASE_STEP=$1 && "check_$1") 2>&1 | tee "$results/$1.log"
    [ "${PIPESTATUS[0]}" = 0 ] || result=FAILED
    set -e
    changes=$(name_changes "$inputs"$'\n'"$times" "$(list_inputs "$1" && list_write_times "$1")")
    if [ -n "$changes" ]; then
        remark="changed during the run: $changes"
        [ "$result" = FAILED ] || result=outdated
    fi
    echo "$result $((EPOCHSECONDS - began)) $commit $began $remark" >"$results/$1"
}

# Set the caller's $result, $seconds, $commit, $began and $remark. The result is `passed` only if the
# step has passed, and if that is still valid.
read_result() {
    result="not run" seconds="" commit="" began="" remark=""
    [ ! -e "$results/$1" ] || read -r result seconds commit began remark <"$results/$1"
    [ "$result" = passed ] || return 0
    remark=$(why_outdated "$1" "$began")
    [ -z "$remark" ] || result=outdated
}

# Print why the pass of a step no longer counts, or nothing if it does.  Usage: why_outdated NAME BEGAN
why_outdated() {
    local inputs changes
    if [ ! -s "$results/$1.inputs" ] || [ -z "$2" ] || ! inputs=$(list_inputs "$1"); then
        echo "its inputs are unknown"
        return
    fi
    changes=$(name_changes "$(<"$results/$1.inputs")" "$inputs")
    if [ -n "$changes" ]; then
        echo "changed: $changes"
    elif [[ " $downloading " = *" $1 "* ]] && ((EPOCHSECONDS - $2 > DOWNLOADS_VALID_DAYS * 86400)); then
        echo "its downloads are older than $DOWNLOADS_VALID_DAYS days"
    fi
}

is_valid() {
    local result seconds commit began remark
    read_result "$1"
    [ "$result" = passed ]
}

# Print the table of these steps, and fail unless all of them are valid.
print_results() {
    local row='%-11s %-12s %7s  %-16s  %-14s  %s\n' status=0 name result seconds commit began remark
    printf "\n$row" step result seconds "began (UTC)" commit remark
    for name; do
        read_result "$name"
        [ "$result" = passed ] || status=1
        [ -z "$began" ] || began=$(date --utc --date "@$began" '+%F %R')
        printf "$row" "$name" "$result" "$seconds" "$began" "$commit" "$remark"
    done
    return "$status"
}

# Run those of the steps that are not valid. Then print the table, and fail unless all are valid.
run_steps() {
    local name all=("$@")
    mkdir -p "$results"
    trap 'print_results "${all[@]}" || true; exit 130' INT TERM
    for name; do
        if ! is_valid "$name"; then record_step "$name"; fi
    done
    print_results "$@" && return
    echo "The logs are in $results. Another run repeats only the steps that have not passed."
    return 1
}

# The command line of a script with $steps. The script defines `prepare NAME...`, which gets the steps
# that are going to run, and exits if they cannot.
main() {
    local name mode=resume chosen=() due=()
    for name; do
        case $name in
            --fresh) [ "$mode" = status ] || mode=fresh ;;
            --status) mode=status ;;
            --resume) ;; # this is the default
            *)
                [[ " ${steps[*]} " = *" $name "* ]] || fail "there is no step '$name', only: ${steps[*]}"
                chosen+=("$name")
                ;;
        esac
    done
    [ "${#chosen[@]}" -gt 0 ] || chosen=("${steps[@]}")
    git rev-parse HEAD >/dev/null || fail "this needs git, and a clone of the repository"
    if [ "$mode" = status ]; then
        print_results "${chosen[@]}"
        return
    fi
    for name in "${chosen[@]}"; do
        if [ "$mode" = fresh ] || ! is_valid "$name"; then due+=("$name"); fi
    done
    [ "${#due[@]}" = 0 ] || prepare "${due[@]}"
    # The old results go only now, so a run that cannot start keeps them.
    for name in "${due[@]}"; do [ "$mode" != fresh ] || rm -f "$results/$name"; done
    run_steps "${chosen[@]}"
}
