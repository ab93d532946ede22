#!/usr/bin/env bash
# test.sh TARGET_DIR [CRATE [FILTER]]
# Runs the tests of all crates, or of one: a directory below raft-server, or a crate without `raft-`. With a filter,
# only the tests whose names contain it. cargo-nextest runs them, as .config/nextest.toml says, and cargo runs the
# examples in the documentation. The run succeeds only if their reports show that tests have passed.
set -euo pipefail
source scripts/debian.sh
source scripts/tools.sh

cargo="${CARGO:-cargo}"
target_dir="$(realpath -m "$1")"
crate="${2:-}"
filter="${3:-}"
logs="$target_dir/test-logs"
# Many tests wait for processes or threads, and would leave cores idle.
jobs="${JOBS:-$((5 * $(getconf _NPROCESSORS_ONLN)))}"
example_seconds_max=600
# Tests start servers with the default reserve of disk space, several at a time.
free_gib_min=4
arguments=(${filter:+"$filter"})
status=0

main() {
    # cargo-nextest catches these signals and ends normally, after which bash would go on.
    trap 'exit 130' INT TERM
    select_packages
    # With it the tests of these crates record system calls. A run for another crate does not ask for it again.
    if [[ $crate =~ ^((raft-)?(storage|testkit)|sqlite-example)?$ ]] && ! command -v strace >/dev/null && ! install_packages strace; then
        echo "strace is missing: the tests of power failures are skipped" >&2
    fi
    for client in curl python3; do
        if [[ $crate =~ ^(tutorials)?$ ]] && ! command -v "$client" >/dev/null && ! install_packages "$client"; then
            echo "$client is missing: install it, or the test of the service tutorial fails" >&2
        fi
    done
    find_tool "$target_dir" cargo-nextest
    # A compile error ends the run here, and is shown once.
    "$cargo" test "${selection[@]}" --no-run --message-format=json-render-diagnostics >/dev/null
    rm -rf "$logs"
    mkdir -p "$logs"
    touch "$logs/skipped"
    # The examples are compiled one after another, in the time that the tests leave. `set -m` gives them a process group.
    set -m
    run_examples </dev/null &
    examples_group=$!
    set +m
    trap 'kill -- "-$examples_group" 2>/dev/null' EXIT
    run_tests || report_failed_tests
    wait "$examples_group" || report_failed_examples
    trap - EXIT
    summarise
    return "$status"
}

select_packages() {
    local directory
    case "$crate" in
        "") selection=(--workspace) && return ;;
        # The scenarios are its tests as well, unlike the random runs and the pages of the testkit.
        core | raft-core)
            selection=(-p raft-core -p raft-testkit -p same-features)
            [ -n "$filter" ] || arguments=(--skip swarm:: --skip trace:: --skip fuzz_targets::)
            return
            ;;
    esac
    for directory in "raft-server/${crate#raft-server-}" "raft-$crate" "$crate" "scripts/$crate" "raft-transport-quic/$crate"; do
        if [ -e "$directory/Cargo.toml" ]; then
            selection=(-p "$(sed -n '/^name = /{s/.*"\(.*\)"/\1/p;q;}' "$directory/Cargo.toml")" -p same-features)
            return
        fi
    done
    echo "there is no crate $crate: choose from core, storage, transport-mem, transport-quic, testkit, server," \
        "inline-tasks, allocator, node, groups, protocol, client, port, operations, program, store, service, daemon, cli, bench, tidy and tutorials" >&2
    exit 2
}

# A filter may match only examples, so `summarise` decides whether a run without tests fails.
run_tests() {
    printf '[store]\ndir = "%s"\n[profile.default.junit]\npath = "junit.xml"\n' "$logs" >"$logs/report.toml"
    SKIPPED_TESTS_FILE="$logs/skipped" "$cargo" nextest run "${selection[@]}" --cargo-quiet --profile default \
        --tool-config-file "make:$logs/report.toml" --test-threads "$jobs" --no-tests pass -- "${arguments[@]}"
}

run_examples() {
    local limit="--test-runtool=timeout --test-runtool-arg=--foreground --test-runtool-arg=--verbose"
    RUSTDOCFLAGS="${RUSTDOCFLAGS:-} $limit --test-runtool-arg=$example_seconds_max" \
        exec nice "$cargo" test "${selection[@]}" --doc --no-fail-fast -- ${filter:+"$filter"} >"$logs/examples.log" 2>&1
}

report_failed_tests() {
    local directory="${TMPDIR:-/tmp}" free_kib
    status=1
    free_kib="$(df -Pk "$directory" | awk 'NR == 2 { print $4 }')" || return 0
    [ "$free_kib" -ge $((free_gib_min << 20)) ] ||
        echo "$directory has $((free_kib >> 10)) MiB free, and tests can fail with less than $free_gib_min GiB:" \
            "free some space, or set TMPDIR to a directory on another disk" >&2
}

report_failed_examples() {
    status=1
    grep -v '^test .* \.\.\. ok$' "$logs/examples.log" || true
}

# Takes an attribute of the JUnit report's root element.
count_tests() {
    local count
    count="$(grep -soP "<testsuites .*\b$1=\"\K[0-9]+" "$logs/default/junit.xml")" || true
    echo "${count:-0}"
}

# Takes `passed` or `failed`.
count_examples() {
    awk -v word="$1;" '/^test result: / { for (i = 1; i < NF; i++) if ($(i + 1) == word) sum += $i } END { print sum + 0 }' \
        "$logs/examples.log"
}

summarise() {
    local tests examples failed skipped
    tests="$(count_tests tests)"
    examples=$(($(count_examples passed) + $(count_examples failed)))
    failed=$(($(count_tests failures) + $(count_tests errors) + $(count_examples failed)))
    skipped="$(sort -u "$logs/skipped" | wc -l)"
    [ "$skipped" = 0 ] || { echo && sort -u "$logs/skipped"; }
    if [ "$tests" = "$skipped" ] && { [ -z "$filter" ] || [ "$examples" = 0 ]; }; then
        echo "no test has run${filter:+ that has $filter in its name}" >&2
        status=1
    elif [ "$examples" = 0 ] && [ -z "$crate$filter" ]; then
        echo "no example has run: see $logs/examples.log" >&2
        status=1
    fi
    [ "$failed" = 0 ] || status=1
    printf '\n%d passed, %d failed, %d skipped\n' $((tests + examples - failed - skipped)) "$failed" "$skipped"
}

main
