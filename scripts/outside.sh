#!/usr/bin/env bash
# outside.sh TARGET_DIR
# Checks that the programs outside of the workspace compile: the fuzzer, the listed mistakes, the comparisons with
# other systems. Their lock files must be current.
set -euo pipefail

cargo="${CARGO:-cargo}"
target_dir="$1"
export CARGO_PROFILE_DEV_DEBUG=false

# check DIRECTORY ARGUMENT...
check() (
    cd "$1"
    "$cargo" fmt -- --check
    CARGO_TARGET_DIR="$target_dir/outside" "$cargo" clippy --locked --all-targets "${@:2}" -- -D warnings
)

check bench/peers/openraft
check bench/peers/raft-rs
check raft-testkit/mutants
# Nothing is linked, so that any directory will do for RocksDB, and no instrumentation is needed.
RUSTFLAGS=--cfg=fuzzing ROCKSDB_LIB_DIR="$target_dir" check raft-testkit/fuzz

cd raft-testkit/mutants
CARGO_TARGET_DIR="$target_dir/mutants" "$cargo" run --quiet -- --target "$target_dir" check
