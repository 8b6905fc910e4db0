# Steps that go on after a failure, and whose results outlast the run. ci/release_check.sh sources this
# file. The step NAME is the function check_NAME.
#
# The file $results/NAME has the step's result, and a digest of its inputs. That file is meant to be
# committed, so that another clone can go on with the remaining steps. The directory $logs stays on this
# machine: NAME.log has the step's output, and NAME.inputs lists its inputs one by one.
source "$(dirname "${BASH_SOURCE[0]}")/inputs.sh"

# The steps that download packages. A registry changes without any commit, so their results expire.
downloading=""
DOWNLOADS_VALID_DAYS=7

# Print the commit, with `-dirty` if more than the results of earlier steps differs from it.
current_commit() {
    git rev-parse --short HEAD | tr -d '\n'
    git diff --quiet HEAD -- . ":!$results" || printf -- -dirty
}

digest_of_inputs() { sha256sum | cut -d ' ' -f 1; }

# Run a step, and record its result, its seconds, the commit, the time at which it began, the digest of its
# inputs, and a remark.
record_step() {
    local began=$EPOCHSECONDS result=passed commit inputs digest times changes remark=""
    commit=$(current_commit)
    printf '\n== %s\n' "$1"
    echo "interrupted 0 $commit $began" >"$results/$1"
    times=$(list_write_times "$1")
    list_inputs "$1" >"$logs/$1.inputs"
    inputs=$(<"$logs/$1.inputs")
    digest=$(digest_of_inputs <<<"$inputs")
    set +e # not `||`, behind which a failed command would not end the step
    # With this variable, pytest fails at a skip that tests/allowed_skips.toml lacks for the step.
    (set -e && export ERAFT_RELEASE_STEP=$1 && "check_$1") 2>&1 | tee "$logs/$1.log"
    [ "${PIPESTATUS[0]}" = 0 ] || result=FAILED
    set -e
    changes=$(name_changes "$inputs"$'\n'"$times" "$(list_inputs "$1" && list_write_times "$1")")
    if [ -n "$changes" ]; then
        remark="changed during the run: $changes"
        [ "$result" = FAILED ] || result=outdated
    fi
    echo "$result $((EPOCHSECONDS - began)) $commit $began $digest $remark" >"$results/$1"
}

# Set the caller's $result, $seconds, $commit, $began and $remark. The result is `passed` only if the
# step has passed, and if that is still valid.
read_result() {
    local digest=""
    result="not run" seconds="" commit="" began="" remark=""
    [ ! -e "$results/$1" ] || read -r result seconds commit began digest remark <"$results/$1"
    [ "$result" = passed ] || return 0
    remark=$(why_outdated "$1" "$began" "$digest")
    [ -z "$remark" ] || result=outdated
}

# Print why the pass of a step no longer counts, or nothing if it does.
# Usage: why_outdated NAME BEGAN DIGEST
why_outdated() {
    local inputs
    if [ -z "$3" ] || ! inputs=$(list_inputs "$1"); then
        echo "its inputs are unknown"
    elif [ "$(digest_of_inputs <<<"$inputs")" != "$3" ]; then
        echo "changed: $(name_changed_inputs "$1" "$3" "$inputs")"
    elif [[ " $downloading " = *" $1 "* ]] && ((EPOCHSECONDS - $2 > DOWNLOADS_VALID_DAYS * 86400)); then
        echo "its downloads are older than $DOWNLOADS_VALID_DAYS days"
    fi
}

# Only the clone that has run a step has the list of the inputs behind the recorded digest.
# Usage: name_changed_inputs NAME DIGEST CURRENT_INPUTS
name_changed_inputs() {
    local list=$logs/$1.inputs
    if [ -e "$list" ] && [ "$(digest_of_inputs <"$list")" = "$2" ]; then
        name_changes "$(<"$list")" "$3"
    else
        echo "a file since that commit, a variable or a tool"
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
    mkdir -p "$results" "$logs"
    trap 'print_results "${all[@]}" || true; exit 130' INT TERM
    for name; do
        if ! is_valid "$name"; then record_step "$name"; fi
    done
    print_results "$@" && return
    echo "The logs are in $logs. Another run repeats only the steps that have not passed."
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
