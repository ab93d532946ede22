#!/usr/bin/env bash
# instructions.sh TARGET_DIR
# Counts the instructions that three nodes of raft-core execute for one commit, and compares them with a bound.
# Unlike a time, the count does not depend on the load of the machine.
set -euo pipefail
source scripts/debian.sh

# The bounds by the entries in a batch, at most 3 % above the counts on the reference platform, which is CI's.
bounds=([1]=15500 [64]=60800)
reference="rustc 1.95, x86_64-unknown-linux-gnu, glibc 2.36"
# Another compiler, architecture or C library has other counts. There only a gross regression fails.
other_platform_percent=150

# Its own directory: the flags differ from those of the other optimised builds.
directory="$1/instructions"
commits=1000

main() {
    local platform batch short long count bound percent=100 status=0
    if ! command -v valgrind >/dev/null && ! install_packages valgrind; then
        echo "instructions: skipped: valgrind is missing. On Debian: sudo apt-get install -y valgrind" >&2
        [ "${CI:-}" != true ] || fail "nothing may be skipped with CI=true"
        return 0
    fi
    platform="$(describe_platform)"
    if [ "$platform" != "$reference" ]; then
        percent=$other_platform_percent
        echo "instructions: the bounds are for $reference; with $platform, $percent % of them are allowed" >&2
    fi
    # No flags of the user: they change the count, and valgrind lacks some instructions of `target-cpu=native`.
    CARGO_ENCODED_RUSTFLAGS='' CARGO_INCREMENTAL=0 \
        "${CARGO:-cargo}" build --quiet --release --locked -p bench-core --target-dir "$directory"

    for batch in "${!bounds[@]}"; do
        # The difference leaves out the start of the process and the election.
        short="$(count_run "$commits" "$batch")"
        long="$(count_run $((2 * commits)) "$batch")"
        count=$(((long - short) / commits))
        bound=$((bounds[batch] * percent / 100))
        [ "$count" -gt 0 ] || fail "valgrind counted nothing; see $directory/valgrind.log"
        echo "instructions: $count for a commit of a batch of $batch; the bound is $bound"
        if [ "$count" -gt "$bound" ]; then
            echo "instructions: FAILED: compare \`callgrind_annotate $directory/batch-$batch.out\` with and without" \
                "your change. If the cost is needed, raise the bound in $0, and say why in the commit." >&2
            status=1
        fi
    done
    return "$status"
}

describe_platform() {
    local compiler host
    compiler="$("${RUSTC:-rustc}" --version | cut -d . -f 1,2)"
    host="$("${RUSTC:-rustc}" --print host-tuple)"
    echo "$compiler, $host, $(getconf GNU_LIBC_VERSION 2>/dev/null || echo 'no glibc')"
}

# count_run COMMITS BATCH
count_run() {
    local profile="$directory/batch-$2.out"
    valgrind --tool=callgrind --log-file="$directory/valgrind.log" --callgrind-out-file="$profile" \
        "$directory/release/core-commits" "$@" || fail "the run under valgrind failed; see $directory/valgrind.log"
    sed -n 's/^summary: //p' "$profile"
}

fail() {
    echo "instructions: FAILED: $1" >&2
    exit 1
}

main
