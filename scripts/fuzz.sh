#!/usr/bin/env bash
# Builds raft-testkit/fuzz, and runs its targets for a number of minutes in all, as many at a time as there are
# cores. The inputs that reach further code are kept in the directory `fuzz` of cargo's target directory, and
# the next run begins with them. TARGETS selects some targets. Inputs that fail are named, with the command
# that repeats them.
set -euo pipefail

target_dir="$1"
minutes="$2"
cores="$(getconf _NPROCESSORS_ONLN 2>/dev/null || echo 2)"
directory="$target_dir/fuzz"

source scripts/builds.sh
link_compiled_rocksdb "$target_dir"

# With an explicit target, build scripts are compiled without instrumentation.
host="$(rustc -vV | sed -n 's/^host: //p')"
(cd raft-testkit/fuzz && CARGO_TARGET_DIR="$directory/build" "${CARGO:-cargo}" build --release --target "$host")
export FUZZER="$directory/build/$host/release/fuzz"

# Some targets write their inputs to files.
[ -d /dev/shm ] && [ -w /dev/shm ] && export TMPDIR=/dev/shm

read -r -a targets <<<"${TARGETS:-$("$FUZZER" | tr '\n' ' ')}"
seconds=$((minutes * 60 * cores / ${#targets[@]}))
[ "$seconds" -ge 1 ] || seconds=1
export directory seconds

run() {
    local corpus="$directory/corpus/$1" failures="$directory/failures"
    mkdir -p "$corpus" "$failures" "$directory/logs"
    RAFT_FUZZ_TARGET="$1" RAFT_FUZZ_SAMPLES="$corpus" "$FUZZER" "$corpus" \
        -max_total_time="$seconds" -artifact_prefix="$failures/$1-" -print_final_stats=1 \
        -timeout=20 -rss_limit_mb=2048 >"$directory/logs/$1.log" 2>&1 || touch "$directory/logs/$1.failed"
}
export -f run

rm -rf "$directory/logs"
echo "${#targets[@]} targets, $seconds s each"
printf '%s\n' "${targets[@]}" | xargs -P "$cores" -I '{}' bash -c 'run {}'

failed=0
printf '%-20s %12s %12s %10s\n' target inputs 'inputs/s' result
for target in "${targets[@]}"; do
    log="$directory/logs/$target.log"
    count() { sed -n "s/^stat::$1: *//p" "$log"; }
    result=passed
    if [ -e "$directory/logs/$target.failed" ]; then
        result=FAILED
        failed=1
    fi
    printf '%-20s %12s %12s %10s\n' \
        "$target" "$(count number_of_executed_units)" "$(count average_exec_per_sec)" "$result"
done

for target in "${targets[@]}"; do
    [ -e "$directory/logs/$target.failed" ] || continue
    log="$directory/logs/$target.log"
    echo
    echo "== $target"
    grep -m 1 -A 3 'panicked at' "$log" || grep -m 1 ERROR "$log" || tail -n 5 "$log"
    input="$(sed -n 's/.*Test unit written to //p' "$log" | tail -n 1)"
    echo "repeat with: RAFT_FUZZ_TARGET=$target $FUZZER $input"
done
exit "$failed"
