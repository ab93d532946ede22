# shellcheck shell=bash
# Reads a list like suites.txt, and compares results with it. The first argument is the list, unless stated otherwise.

# Takes a pattern for kinds. Prints the tests that are listed with such a kind.
listed() {
    awk -v kinds="^($2)\$" '$1 ~ kinds { print $2 }' "$1"
}

# Takes the names of all tests, one a line. Fails if a line has no known kind, no such test or no reason.
check_list() {
    local kind test reason status=0
    while read -r kind test reason; do
        if [[ ! $kind =~ ^(fails|inapplicable|forbidden)$ ]] || [ -z "$reason" ] || ! grep -qxF -- "$test" <<<"$2"; then
            echo "$1: the line \`$kind $test\` needs a known kind, a test that exists and a reason" >&2
            status=1
        fi
    done < <(grep -v -e '^#' -e '^$' "$1")
    return "$status"
}

# Takes the names of all tests, one a line. Prints those that are run and counted.
applicable() {
    grep -vxF -f <(listed "$1" 'inapplicable|forbidden') <<<"$2"
}

# Takes the directory of the logs and a test, and no list. A test that has skipped itself has not passed.
has_passed() {
    grep -aqsF -- "--- PASS: ${2#*/} (" "$1/$2.log"
}

# Takes the directory of the logs, and tests. Prints those that have not passed, and are not listed as failing.
unexpected_failures() {
    local test failing
    failing="$(listed "$1" fails)"
    for test in "${@:3}"; do
        has_passed "$2" "$test" || grep -qxF -- "$test" <<<"$failing" || echo "$test"
    done
}

# Takes the directory of the logs, the number of tests that must pass, and the tests that were run.
judge() {
    local list="$1" logs="$2" passes_min="$3" test failing passes=0 status=0
    shift 3
    failing="$(listed "$list" fails)"
    for test; do
        has_passed "$logs" "$test" || continue
        passes=$((passes + 1))
        [ ! -e "$logs/$test.first.log" ] || echo "$test has passed only at the second attempt"
        ! grep -qxF -- "$test" <<<"$failing" || echo "$test has passed: remove it from $list"
    done
    for test in $(unexpected_failures "$list" "$logs" "$@"); do
        echo "FAILED: $test, which is not listed: see $logs/$test.log"
        status=1
    done
    if [ "$passes" -lt "$passes_min" ]; then
        echo "FAILED: at least $passes_min tests must pass"
        status=1
    fi
    echo "$passes of $# tests passed"
    return "$status"
}
