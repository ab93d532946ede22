#!/usr/bin/env bash
# test.sh TARGET_DIR [CRATE [FILTER]]
# Runs the tests of all crates, or of one: a directory below raft-server, or a crate without `raft-`. With a
# filter, only the tests whose names contain it. Cargo would run one test program after another, and leave
# cores idle while tests wait for processes; here several run at a time. The output of each is kept in
# test-logs of the target directory, and shown if it fails.
set -euo pipefail

cargo="${CARGO:-cargo}"
target_dir="$1"
crate="${2:-}"
filter="${3:-}"
logs="$target_dir/test-logs"
jobs_max="${JOBS:-$(getconf _NPROCESSORS_ONLN 2>/dev/null || echo 2)}"
started=()
arguments=(${filter:+"$filter"})

package_in() {
    sed -n '/^name = /{s/.*"\(.*\)"/\1/p;q;}' "$1/Cargo.toml"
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
            selection=(-p "$(package_in "$directory")" -p same-features)
            return
        fi
    done
    echo "there is no crate $crate: choose from core, storage, transport-mem, transport-quic, testkit, server," \
        "inline-tasks, node, groups, protocol, client, store, service, daemon, cli, bench and tidy" >&2
    exit 2
}

# Builds the test programs. Prints the directory of its package and the path of each, separated by a tab.
build() {
    "$cargo" test "${selection[@]}" --no-run --message-format=json-render-diagnostics |
        sed -n 's|.*"manifest_path":"\([^"]*\)/Cargo.toml".*"test":true},"features".*"executable":"\([^"]*\)".*|\1\t\2|p'
}

has_memory_for_files() {
    [ -w /dev/shm ] && [ "$(df -Pk /dev/shm | awk 'NR == 2 { print $4 }')" -gt $((2 << 20)) ]
}

# job NAME DIRECTORY COMMAND...: runs a command in the background, once fewer than JOBS others run.
job() {
    local name="$1" directory="$2"
    shift 2
    while [ "$(jobs -pr | wc -l)" -ge "$jobs_max" ]; do wait -n || true; done
    # A library and a program may have the same name.
    local log="$logs/${name//[\/ ]/-}.${#started[@]}.log"
    started+=("$log")
    (
        SECONDS=0 result=ok
        cd "$directory"
        "$@" >"$log" 2>&1 </dev/null || result=FAILED
        printf '%-6s %-50s %5d passed %4d s\n' "$result" "$name" "$(count passed "$log")" "$SECONDS"
        [ "$result" = FAILED ] || touch "$log.ok"
    ) &
}

# count WORD LOG...: the sum of the tests that have passed, or failed. A test may run itself again in another
# process, so only the last result of each program counts.
count() {
    awk -v word="$1;" '
        FNR == 1 || /^ *(Running|Doc-tests) / { sum += last; last = 0; is_doc = /Doc-tests/ }
        /^test result: / { for (i = 1; i < NF; i++) if ($(i + 1) == word) last = is_doc ? last + $i : $i }
        END { print sum + last }' "${@:2}"
}

# Ends the processes that one has started, and theirs. Jobs in the background ignore Ctrl-C.
# shellcheck disable=SC2317 # A trap calls it.
end_children() {
    local child
    for child in $(pgrep -P "$1"); do
        end_children "$child"
        kill "$child" 2>/dev/null || true
    done
}

select_packages
programs="$(build)"
rm -rf "$logs"
mkdir -p "$logs"
trap 'end_children $$; exit 130' INT TERM

# The tests of real processes take longest, so they begin first.
order="$(grep -F $'/raft-server\t' <<<"$programs" || true)"$'\n'"$(grep -vF $'/raft-server\t' <<<"$programs" || true)"
while IFS=$'\t' read -r directory program; do
    [ -n "$program" ] || continue
    name="${program##*/}"
    # The testkit reads these two, which cargo would set. Cargo itself must not see them: it would compile ring again.
    variables=(CARGO_PKG_NAME="$(package_in "$directory")" CARGO_MANIFEST_DIR="$directory")
    # The tests of the store open thousands of databases, and none depends on what a sync does.
    if [[ $directory == */raft-server/store ]] && has_memory_for_files; then variables+=(TMPDIR=/dev/shm); fi
    # They also wait for the threads of those databases.
    if [[ $directory == */raft-server/store ]]; then variables+=(RUST_TEST_THREADS="${RUST_TEST_THREADS:-$((4 * jobs_max))}"); fi
    job "${directory#"$(pwd -P)"/} ${name%-*}" "$directory" env "${variables[@]}" "$program" "${arguments[@]}"
done <<<"$order"
job "examples in the documentation" . "$cargo" test "${selection[@]}" --doc -- ${filter:+"$filter"}
wait

status=0
for log in "${started[@]}"; do
    [ ! -e "$log.ok" ] || continue
    status=1
    printf '\n== %s\n' "$log"
    grep -v '^test .* \.\.\. ok$' "$log" || true
done
skipped="$(grep -ho 'skipped: .*' "$logs"/*.log | sort -u || true)"
[ -z "$skipped" ] || printf '\n%s\n' "$skipped"
skips="$(grep -c . <<<"$skipped" || true)"
passed="$(count passed "$logs"/*.log)" failed="$(count failed "$logs"/*.log)"
if [ $((passed + failed)) = 0 ] && [ "$status" = 0 ]; then
    echo "no test has run${filter:+: none has $filter in its name}" >&2
    status=1
fi
printf '\n%d passed, %d failed, %d skipped\n' $((passed - skips)) "$failed" "$skips"
exit "$status"
