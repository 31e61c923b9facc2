# shellcheck shell=bash
# Stages with a summary, for tools/test, .ci/run and .ci/nightly. Source it in the top directory of the tree.

# -h prints the comment at the top of the calling script.
if [[ ${1:-} = -h || ${1:-} = --help ]]; then
    sed -n '2,/^[^#]/s/^# //p' "$(cd "$OLDPWD" && realpath "$0")"
    exit 0
fi

. tools/environment.sh

jobs=$(nproc)
stage_lines=()
failed=0

# Tests append a line for each skipped test. A script that another one has called adds to the file of its caller.
if [ -z "${RQ_SKIPPED:-}" ]; then
    RQ_SKIPPED=$(mktemp)
    export RQ_SKIPPED
    trap 'rm -f "$RQ_SKIPPED"' EXIT
fi

# stage <name> <command…>: run it, and remember its result and duration.
stage() {
    local name=$1 begun=$SECONDS result=ok
    shift
    echo "=== $name"
    "$@" || result=FAILED failed=1
    stage_lines+=("$(printf '%-28s %s, %d s' "$name" $result $((SECONDS - begun)))")
    echo "=== ${stage_lines[-1]}"
    [ $result = ok ]
}

# Print all stages and skipped tests, and exit: with 1 if a stage has failed.
summary() {
    printf '\nsummary of %s after %d s\n' "$0" $SECONDS
    printf '  %s\n' "${stage_lines[@]}"
    echo "skipped tests: $(sort -u "$RQ_SKIPPED" | wc -l)"
    sort -u "$RQ_SKIPPED" | sed 's/^/  /'
    exit $failed
}

# build <preset> [target…]: configure and build. Without a target it builds all.
build() {
    local preset=$1
    shift
    cmake --preset "$preset" >/dev/null && cmake --build --preset "$preset" -j "$jobs" ${1:+--target} "$@" -- --quiet
}

# run_ctest <preset> [argument…]: also records the tests that cmocka has skipped, which ctest counts as passed. A test
# prints its reason just before it calls skip().
run_ctest() {
    local preset=$1 status=0
    shift
    ctest --preset "$preset" -j "$jobs" --no-tests=error "$@" || status=1
    awk '/^[0-9]+\/[0-9]+ Test: / { program = $3 }
         /^\[  SKIPPED \] [^ ]+$/ && !seen[program, $4]++ { print program "::" $4 ": " previous }
         { previous = $0 }' \
        "build/$preset/Testing/Temporary/LastTest.log" >>"$RQ_SKIPPED"
    return $status
}

# run_pytest <preset> <marker expression> [argument…]
# Tests with real processes mostly wait, so more of them run side by side than there are cores, with their files in memory if there
# is space.
run_pytest() {
    if [ -w /dev/shm ] && [ "$(df --output=avail -m /dev/shm | tail -n 1)" -ge 8000 ]; then
        local -x RQ_TEST_FOLDER=${RQ_TEST_FOLDER-/dev/shm}
    fi
    tools/pytest --build="build/$1" -q --durations=25 -m "$2" -n $((jobs < 5 ? 3 * jobs + 1 : 16)) --dist loadgroup "${@:3}"
}

# run_scenarios <rqsim> <seeds> [option…]: what once stopped a cluster, on purpose; bounds on waits and on changes of term.
run_scenarios() {
    local file status=0
    "$1" scenario all "$2" --jobs "$jobs" "${@:3}" || status=1
    for file in tests/scenarios/*.txt; do
        "$1" scenario "$file" --jobs "$jobs" || status=1
    done
    return $status
}
